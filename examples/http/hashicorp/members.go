// Implements the five endpoints in docs/raft-over-http.yaml for a service that uses
// github.com/hashicorp/raft. If you copy this file, copy peers.go too.
//
// A node's ID has the form ADDRESS-SUFFIX. The suffix must change whenever the node starts with an empty
// disk, because hashicorp/raft lets a node with a known ID vote immediately, even if it has lost its data.
package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	raftPort        = "7000"
	statusPort      = "8081"
	requestTimeout  = 900 * time.Millisecond
	maxPromotionLag = 100 // how many log entries a learner may be behind and still be promoted
)

type member struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
}

type status struct {
	ID           string   `json:"id"`
	Cluster      string   `json:"cluster"`
	Term         uint64   `json:"term"`
	Leader       *string  `json:"leader"`
	LastIndex    uint64   `json:"lastIndex"`
	AppliedIndex uint64   `json:"appliedIndex"`
	Members      []member `json:"members"`
	Committed    bool     `json:"membersCommitted"`
}

// configurations records the first and the latest committed Raft configuration. Embed it in your FSM,
// because hashicorp/raft reports committed configurations only through the FSM's StoreConfiguration.
// GetConfiguration returns the latest configuration even if it's uncommitted, and its Index() is always 0.
//
// If your FSM implements ApplyBatch, the library doesn't call StoreConfiguration. Call it yourself
// from ApplyBatch, for each raft.LogConfiguration entry.
type configurations struct {
	lock      sync.Mutex
	First     raft.Configuration // unique to a cluster, so its hash serves as the cluster ID
	Committed raft.Configuration
}

func (c *configurations) StoreConfiguration(_ uint64, config raft.Configuration) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.First.Servers == nil {
		c.First = config
	}
	c.Committed = config
}

func (c *configurations) get() (first, committed raft.Configuration) {
	c.lock.Lock()
	defer c.lock.Unlock()
	return c.First, c.Committed
}

// set restores the configurations. Call it in your FSM's Restore, and call get in Snapshot (see store.go).
func (c *configurations) set(first, committed raft.Configuration) {
	c.lock.Lock()
	defer c.lock.Unlock()
	c.First, c.Committed = first, committed
}

type membershipAPI struct {
	id         string
	raft       *raft.Raft
	logs       raft.LogStore
	configs    *configurations
	changeLock sync.Mutex
}

func (m *membershipAPI) status() status {
	// Read the term first, so that a leader that is deposed during this call can't claim the next term.
	term, _ := strconv.ParseUint(m.raft.Stats()["term"], 10, 64)
	latest := m.raft.GetConfiguration().Configuration()
	first, committed := m.configs.get()
	if first.Servers == nil { // nothing is applied yet, so the first configuration is still in the log
		var entry raft.Log
		if m.logs.GetLog(1, &entry) != nil || entry.Type != raft.LogConfiguration {
			return status{}
		}
		first = raft.DecodeConfiguration(entry.Data)
	}
	result := status{
		ID: m.id, Term: term, LastIndex: m.raft.LastIndex(), AppliedIndex: m.raft.AppliedIndex(),
		Members: []member{}, Cluster: fmt.Sprintf("%x", sha256.Sum256([]byte(fmt.Sprint(first.Servers)))), Committed: reflect.DeepEqual(committed, latest),
	}
	leader := m.raft.Leader()
	for _, server := range latest.Servers {
		host, _, _ := net.SplitHostPort(string(server.Address))
		if server.Address == leader {
			id := string(server.ID)
			result.Leader = &id
		}
		role := "learner"
		if server.Suffrage == raft.Voter {
			role = "voter"
		}
		result.Members = append(result.Members, member{string(server.ID), host, role})
	}
	return result
}

func (m *membershipAPI) ServeHTTP(writer http.ResponseWriter, request *http.Request) {
	if request.URL.Path == "/raft/id" { // other nodes call this to verify who is at this address
		fmt.Fprint(writer, m.id)
		return
	}
	if request.URL.Path == "/raft/status" {
		result := m.status()
		if len(result.Members) == 0 {
			reply(writer, http.StatusServiceUnavailable, errors.New("waits to be admitted"))
			return
		}
		writer.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(writer).Encode(result)
		return
	}
	var body struct{ ID, Address string }
	_ = json.NewDecoder(request.Body).Decode(&body) // ignore errors: only admit and transfer have a body
	subpath := strings.TrimPrefix(request.URL.Path, "/raft/members")
	target := strings.TrimSuffix(strings.TrimPrefix(subpath, "/"), "/promote")
	switch {
	case m.raft.State() != raft.Leader:
		reply(writer, http.StatusMisdirectedRequest, errors.New("this node does not lead"))
	case request.Method == http.MethodPost && request.URL.Path == "/raft/leader":
		m.runChange(writer, m.transfer, body.ID)
	case request.Method == http.MethodPost && subpath == "":
		m.runChange(writer, m.admit, body.Address)
	case request.Method == http.MethodPost && strings.HasSuffix(subpath, "/promote"):
		m.runChange(writer, m.promote, target)
	case request.Method == http.MethodDelete && target != "":
		m.runChange(writer, m.remove, target)
	default:
		reply(writer, http.StatusNotFound, errors.New("there is no such call"))
	}
}

// runChange runs a membership change and responds within requestTimeout. A slower change continues in the
// background. The library's own timeouts aren't enough, because they only limit the wait for a change to
// start. Only one change runs at a time, so that none acts on an outdated member list.
func (m *membershipAPI) runChange(writer http.ResponseWriter, change func(string) (int, error), target string) {
	if !m.changeLock.TryLock() {
		reply(writer, http.StatusServiceUnavailable, errors.New("a change is under way"))
		return
	}
	var code int
	finished := make(chan error, 1)
	timeout := time.After(requestTimeout)
	go func() {
		var err error
		code, err = change(target)
		m.changeLock.Unlock()
		finished <- err
	}()
	select {
	case err := <-finished:
		reply(writer, code, err)
	case <-timeout:
		reply(writer, http.StatusServiceUnavailable, errors.New("the change goes on"))
	}
}

// reply sends err with the given status code. If err is nil, it ignores the code and sends 204.
func reply(writer http.ResponseWriter, code int, err error) {
	if err == nil {
		writer.WriteHeader(http.StatusNoContent)
		return
	}
	writer.Header().Set("Content-Type", "application/json")
	writer.WriteHeader(code)
	_ = json.NewEncoder(writer).Encode(map[string]string{"error": err.Error()})
}

// find returns the member with this ID or address, or the zero value if there is none.
func (m *membershipAPI) find(idOrAddress string) member {
	for _, candidate := range m.status().Members {
		if candidate.ID == idOrAddress || candidate.Address == idOrAddress {
			return candidate
		}
	}
	return member{}
}

// confirmCommitted handles a repeated request. The member list already shows the change, but its log
// entry may not be committed yet.
func (m *membershipAPI) confirmCommitted() (int, error) {
	if m.status().Committed {
		return 0, nil
	}
	return http.StatusServiceUnavailable, errors.New("the last change is not committed yet")
}

func (m *membershipAPI) admit(address string) (int, error) {
	id, err := getFromPeer(address, "/raft/id")
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	if existingID := m.find(address).ID; existingID == id {
		return m.confirmCommitted() // even if it's a voter, since AddNonvoter wouldn't demote it
	} else if existingID != "" {
		return http.StatusConflict, fmt.Errorf("%s had that address: remove it first", existingID)
	}
	raftAddress := raft.ServerAddress(net.JoinHostPort(address, raftPort))
	return waitFor(m.raft.AddNonvoter(raft.ServerID(id), raftAddress, 0, requestTimeout))
}

func (m *membershipAPI) promote(id string) (int, error) {
	learner := m.find(id)
	switch learner.Role {
	case "voter":
		return m.confirmCommitted()
	case "":
		return http.StatusConflict, fmt.Errorf("%s is no member", id)
	}
	if lag, err := m.measureLag(learner.Address); err != nil || lag > maxPromotionLag {
		return http.StatusServiceUnavailable, fmt.Errorf("%s is %d entries behind (%v)", id, lag, err)
	}
	raftAddress := raft.ServerAddress(net.JoinHostPort(learner.Address, raftPort))
	return waitFor(m.raft.AddVoter(raft.ServerID(id), raftAddress, 0, requestTimeout))
}

func (m *membershipAPI) remove(id string) (int, error) {
	if id == m.id {
		return http.StatusConflict, errors.New("the leader is not removed")
	}
	if m.find(id).Role == "voter" && !m.hasQuorumWithout(id) {
		return http.StatusServiceUnavailable, fmt.Errorf("without %s too few voters answer", id)
	}
	return waitFor(m.raft.RemoveServer(raft.ServerID(id), 0, requestTimeout))
}

// hasQuorumWithout reports whether a majority of the other voters respond. The library doesn't check this
// before a removal. It switches to the new configuration immediately, and can't undo the change without a
// quorum of that configuration.
func (m *membershipAPI) hasQuorumWithout(id string) bool {
	members := m.status().Members
	responses, voters := make(chan bool, len(members)), 0
	for _, peer := range members {
		if peer.Role == "voter" && peer.ID != id {
			voters++
			go func(peer member) {
				actualID, err := getFromPeer(peer.Address, "/raft/id")
				responses <- err == nil && actualID == peer.ID
			}(peer)
		}
	}
	for received, healthy := 0, 0; received < voters; received++ {
		if <-responses {
			healthy++
		}
		if healthy > voters/2 {
			return true
		}
	}
	return false
}

// measureLag returns how many log entries a learner is behind. It queries the learner, because the library
// doesn't expose the leader's record of replication progress.
func (m *membershipAPI) measureLag(address string) (uint64, error) {
	text, err := getFromPeer(address, "/raft/status")
	if err != nil {
		return 0, err
	}
	var learner status
	if err := json.Unmarshal([]byte(text), &learner); err != nil {
		return 0, err
	}
	return m.raft.LastIndex() - min(learner.AppliedIndex, m.raft.LastIndex()), nil
}

// getFromPeer sends a GET request to another node's status port, and returns the response body.
func getFromPeer(address, path string) (string, error) {
	client := http.Client{Timeout: requestTimeout}
	response, err := client.Get("http://" + net.JoinHostPort(address, statusPort) + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answered %s", address, response.Status)
	}
	return string(text), err
}

func (m *membershipAPI) transfer(id string) (int, error) {
	if id == m.id {
		return 0, nil
	}
	voter := m.find(id)
	if voter.Role != "voter" {
		return http.StatusConflict, fmt.Errorf("%s is no voter", id)
	}
	raftAddress := raft.ServerAddress(net.JoinHostPort(voter.Address, raftPort))
	return waitFor(m.raft.LeadershipTransferToServer(raft.ServerID(id), raftAddress))
}

// waitFor blocks until the change is committed or fails. The status code applies only if it fails.
func waitFor(change raft.Future) (int, error) {
	return http.StatusServiceUnavailable, change.Error()
}
