package quorumshift

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"uuid"

	"github.com/hashicorp/raft"
)

type restartRequest struct {
	RaftID         string `json:"raftId"`
	Skip           uint64 `json:"skip"`
	AcceptDataLoss bool   `json:"acceptDataLoss"`
}

// loneRestart is what /restart-alone has to change in the member's data. It's recorded together with the new
// history, so the next server finishes the job after a crash, and the old history never sees those changes.
type loneRestart struct {
	Skip     uint64 // the entry to leave out
	Accepted uint64 // the snapshot that was loaded despite its checksum
}

func (n *node) serveRestartAlone(w http.ResponseWriter, r *http.Request) error {
	var request restartRequest
	if err := readJSON(r, &request); err != nil {
		return err
	}
	m, err := n.restartAlone(request)
	if err != nil {
		return err
	}
	m.awaitLeadership()
	writeJSON(w, http.StatusAccepted, struct{}{})
	return nil
}

// restartAlone appends a member list with only this member, which then elects itself and commits its whole
// log. raft.RecoverCluster would rebuild the state from a snapshot, so a bug in the service's snapshot code
// could destroy the last copy of the data.
func (n *node) restartAlone(request restartRequest) (*member, error) {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if err := n.checkLoneRestart(request); err != nil {
		return nil, err
	}
	slog.Warn("restarting as the only member", "member", request.RaftID, "skip", request.Skip)
	others := n.listPeers()
	before := n.saved().Member.History
	old, data := n.member.Load(), n.dormant.Load()
	if old != nil {
		old.stop()
		data = old.storage
	}
	m := newMember(n, request.RaftID, history{before.Cluster, uuid.New().String()}, data)
	if old != nil {
		_ = m.load() // the shutdown may have interrupted the installation of a snapshot
	} else if err := m.rebuild(true); err != nil {
		m.stop()
		m.machine.unload()
		return nil, conflict("cannot load this node's data: %v", err)
	}
	err := n.commit(func(r *record) {
		r.addReplaced(before)
		r.Member = memberRecord{Folder: r.Member.Folder, History: m.history, Restart: &loneRestart{request.Skip, m.machine.mismatched}}
	})
	if err == nil {
		err = n.finishLoneRestart(data)
	}
	if err == nil {
		err = m.start()
	}
	if err != nil {
		m.stop()
		n.requestExit(wantsRestart)
		return nil, fmt.Errorf("cannot restart the member, but it keeps its data: %w", err)
	}
	m.log.paused.Store(false)
	m.stream.connect()
	n.member.Store(m)
	n.dormant.Store(nil)
	n.endStuck()

	// A member that misses this finds out when it next asks for a report, or is refused a connection.
	var telling sync.WaitGroup
	for _, address := range others {
		telling.Go(func() { _, _ = n.ask(address, "/members", n.report(), peerTimeout) })
	}
	telling.Wait()
	return m, nil
}

func (n *node) checkLoneRestart(request restartRequest) error {
	saved, m := n.saved(), n.member.Load()
	switch {
	case !saved.hasData():
		return conflict("this node is not a member")
	case saved.ID != request.RaftID:
		return conflict("this member is %s, not %s", saved.ID, request.RaftID)
	case m == nil && n.condition().Stuck == "", m != nil && m.machine.damaged.Load():
		return errDormant
	case m == nil && !n.badSnapshot.Load():
		return conflict("this node's server keeps crashing, so it can't restart alone")
	case m == nil && !request.AcceptDataLoss:
		return conflict("%v, so restarting it needs acceptDataLoss", errBadSnapshot)
	case m != nil && m.raft.LastIndex() == 0:
		return conflict("this member hasn't received any data")
	case request.Skip != 0 && (m == nil || m.machine.haltedAt() != request.Skip):
		return conflict("this member is not halted at entry %d", request.Skip)
	case request.Skip != 0:
		var peers []report
		servers, _ := m.servers()
		for peer := range n.survey(addressesOf(servers), quorumTimeout) {
			peers = append(peers, peer)
		}
		return checkSkip(n.report(), peers, request.AcceptDataLoss)
	case n.hasLiveCluster():
		return conflict("the cluster still has a quorum")
	}
	return nil
}

// checkSkip makes sure that leaving out the halting entry loses nothing that was or will be acknowledged.
func checkSkip(own report, peers []report, acceptDataLoss bool) error {
	leaderResponds := own.Leader == "" || own.leads()
	for _, peer := range append(peers, own) {
		switch {
		case peer.History != own.History:
			continue
		case peer.Halted == own.Halted && !peer.Unacknowledged && !acceptDataLoss:
			return conflict("%s can't rule out that entry %d was acknowledged. Deploy a fix instead", peer.ID, own.Halted)
		case peer.ID == own.ID:
			continue
		case peer.hasApplied(own.Halted):
			return conflict("%s has applied entry %d. Replace the halted tasks instead", peer.ID, own.Halted)
		case peer.leads() && peer.Halted == 0:
			return fmt.Errorf("the leader, %s, may still apply entry %d", peer.ID, own.Halted)
		case peer.leads() && (peer.LastTerm != own.LastTerm || peer.LastIndex > own.LastIndex):
			return conflict("this member lacks entries of the leader, %s. Restart that one", peer.ID)
		}
		leaderResponds = leaderResponds || peer.ID == own.Leader
	}
	if !leaderResponds {
		return fmt.Errorf("the leader, %s, isn't responding", own.Leader)
	}
	return nil
}

// finishLoneRestart makes the recorded changes, if any. It's safe to repeat. The library must not be running.
func (n *node) finishLoneRestart(data *storage) error {
	restart := n.saved().Member.Restart
	if restart == nil {
		return nil
	}
	last, _, err := data.lastStored()
	if err != nil {
		return err
	}
	term, err := data.entries.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return err
	}
	changes, err := data.blankCommands(restart.Skip, last)
	if err != nil {
		return err
	}
	alone := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{voter(n.currentID())}})
	changes = append(changes, &raft.Log{Index: last + 1, Term: term, Type: raft.LogConfiguration, Data: alone})
	if err := data.entries.StoreLogs(changes); err != nil {
		return err
	}
	if restart.Skip != 0 {
		data.machine.endHalt(restart.Skip - 1)
	}
	if restart.Accepted != 0 {
		data.machine.progress.accepted.Store(restart.Accepted)
	}
	return n.commit(func(r *record) { r.Member.Restart = nil })
}

// blankCommands returns entries that do nothing, in place of a command and its clients' retries.
func (s *storage) blankCommands(first, last uint64) (blanks []*raft.Log, err error) {
	var command []byte
	for index := first; first != 0 && index <= last; index++ {
		entry, err := s.entries.read(index)
		if err != nil {
			return nil, err
		}
		isCommand := entry.Type == raft.LogCommand && len(entry.Extensions) == 0
		if index == first && !isCommand { // an earlier server has replaced them all
			return nil, nil
		} else if index == first {
			command = entry.Data
		}
		if isCommand && bytes.Equal(entry.Data, command) {
			blanks = append(blanks, &raft.Log{Index: index, Term: entry.Term, Extensions: []byte(barrierEntry)})
		}
	}
	return blanks, nil
}
