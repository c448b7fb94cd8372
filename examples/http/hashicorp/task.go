// Support for running as an ECS task: finds the task's IP address, and serves the two endpoints on
// raft.bootstrap_port (see "Bootstrap" in docs/servers/your-own-raft.md).
package main

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"

	"github.com/hashicorp/raft"
)

const bootstrapPort = "2381"

func ownAddress() (string, error) {
	response, err := http.Get(os.Getenv("ECS_CONTAINER_METADATA_URI_V4"))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var task struct {
		Networks []struct{ IPv4Addresses []string }
	}
	if err := json.NewDecoder(response.Body).Decode(&task); err != nil {
		return "", err
	}
	if len(task.Networks) == 0 || len(task.Networks[0].IPv4Addresses) == 0 {
		return "", errors.New("the task has no IPv4 address")
	}
	return task.Networks[0].IPv4Addresses[0], nil
}

// bootstrapAPI starts a cluster only if quorumshift's request lists both this task's address and nodeID.
// nodeID is the suffix of the Raft server ID, and distinguishes this process from an earlier one at the
// same address.
type bootstrapAPI struct {
	address, nodeID string
	raft            *raft.Raft
	lock            sync.Mutex
	cluster         string
}

func serverID(address, suffix string) raft.ServerID { return raft.ServerID(address + "-" + suffix) }

func (b *bootstrapAPI) ServeHTTP(writer http.ResponseWriter, request *http.Request) {
	b.lock.Lock()
	defer b.lock.Unlock()
	status, body := http.StatusOK, map[string]any{"node": b.nodeID, "data": b.raft.LastIndex() > 0}
	switch request.URL.Path {
	case "/member":
	case "/bootstrap":
		status = http.StatusAccepted
		if err := b.start(request); err != nil {
			status, body["error"] = http.StatusConflict, err.Error()
		}
	default:
		status = http.StatusNotFound
	}
	writer.WriteHeader(status)
	_ = json.NewEncoder(writer).Encode(body)
}

func (b *bootstrapAPI) start(request *http.Request) error {
	var record struct {
		Cluster string
		Nodes   []struct{ Address, Node string }
	}
	if err := json.NewDecoder(request.Body).Decode(&record); err != nil {
		return err
	}
	var servers []raft.Server
	isListed := false
	for _, node := range record.Nodes {
		raftAddress := raft.ServerAddress(net.JoinHostPort(node.Address, raftPort))
		servers = append(servers, raft.Server{ID: serverID(node.Address, node.Node), Address: raftAddress})
		isListed = isListed || node.Address == b.address && node.Node == b.nodeID
	}
	if !isListed {
		return errors.New("this task is not one of the bootstrap nodes")
	}
	if b.cluster == record.Cluster {
		return nil
	}
	// BootstrapCluster fails if this node already has a log or a term, even one that it received from a
	// peer that was bootstrapped first.
	if err := b.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return err
	}
	b.cluster = record.Cluster
	return nil
}
