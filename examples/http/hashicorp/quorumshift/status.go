package quorumshift

import (
	"errors"
	"net/http"

	"github.com/hashicorp/raft"
)

type status struct {
	ID               string         `json:"id"`
	Cluster          string         `json:"cluster"`
	Term             uint64         `json:"term"`
	Leader           *string        `json:"leader"`
	LastIndex        uint64         `json:"lastIndex"`
	LastTerm         uint64         `json:"lastTerm"`
	AppliedIndex     uint64         `json:"appliedIndex"`
	Members          []listedMember `json:"members"`
	MembersCommitted bool           `json:"membersCommitted"`
	Checksum         *checksum      `json:"checksum"`
	Hold             *hold          `json:"hold"`
	RefusedSnapshot  bool           `json:"refusedSnapshot,omitzero"`
	Connections      int64          `json:"connections"`
	*condition
}

// condition is what /raft/status reports whether or not the node is a member.
type condition struct {
	Package  packageVersion `json:"package"`
	Restarts uint64         `json:"restarts"`
	Full     string         `json:"full,omitempty"`
	Halted   halt           `json:"halted,omitzero"`
	Stuck    string         `json:"stuck,omitempty"`
}

type packageVersion struct {
	Language string `json:"language"`
	Version  string `json:"version"`
}

type halt struct {
	Index          uint64 `json:"index"`
	Unacknowledged bool   `json:"unacknowledged,omitzero"`
}

func (v *vitals) condition() *condition {
	c := &condition{Package: packageVersion{"go", Version}, Restarts: v.restarts.Load()}
	if v.streak.Load() >= crashLoopLength {
		c.Stuck = "crashLoop"
	}
	return c
}

func (n *node) condition() *condition {
	c := n.vitals.condition()
	c.Full = n.limits.full()
	if n.badSnapshot.Load() {
		c.Stuck = "badSnapshot"
	}
	if data := n.data(); data != nil && n.saved().hasData() {
		c.Halted = halt{data.machine.haltedAt(), n.member.Load() != nil && data.machine.isUnacknowledged()}
	}
	return c
}

// data returns the member's storage, whether or not its state is loaded, or nil.
func (n *node) data() *storage {
	if m := n.member.Load(); m != nil {
		return m.storage
	}
	return n.dormant.Load()
}

type listedMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
}

func (n *node) serveStatus(w http.ResponseWriter, _ *http.Request) error {
	var result status
	err := errors.New("this node is waiting to be admitted")
	if m := n.member.Load(); m != nil {
		result, err = m.status()
		result.RefusedSnapshot = m.machine.refused.Load() != nil
	} else if n.saved().Member.Folder != "" {
		err = errDormant
	}
	result.condition, result.Connections = n.condition(), n.connections.Load()
	if err == nil && result.Stuck == "" {
		writeJSON(w, http.StatusOK, result)
		return nil
	}
	reply := problem{RefusedSnapshot: result.RefusedSnapshot, condition: result.condition}
	if result.Stuck != "" {
		err = errors.New("this node is stuck, and can't use its data. Its log has the reason")
		reply.ID = n.currentID()
		if data := n.data(); data != nil {
			if index, term, err := data.lastStored(); err == nil {
				reply.LastIndex, reply.LastTerm = &index, &term
			}
		}
	}
	reply.Error = err.Error()
	writeJSON(w, http.StatusServiceUnavailable, reply)
	return nil
}

func (m *member) status() (status, error) {
	if m.isRemoved() {
		return status{}, errors.New("this node has been removed from its cluster")
	}
	// Read the term first, so that a leader that is deposed during this call can't claim the next term.
	result := status{ID: m.id, Cluster: m.history.Cluster, Term: m.term(), Hold: m.hold.Load()}
	if leader := m.leader(); leader != "" {
		result.Leader = &leader
	}
	servers, committed := m.servers()
	if len(servers) == 0 || findServer(servers, m.id) == nil && !m.wasIncluded() {
		if m.machine.refused.Load() != nil {
			return status{}, errors.New("this node has refused the leader's snapshot. Its log has the reason")
		}
		return status{}, errors.New("this node has been admitted, and is still receiving the data")
	}
	result.MembersCommitted = committed
	for _, server := range servers {
		role := "learner"
		if server.Suffrage == raft.Voter {
			role = "voter"
		}
		result.Members = append(result.Members, listedMember{string(server.ID), addressOf(string(server.ID)), role})
	}
	result.Checksum = m.machine.checksum.Load()
	result.AppliedIndex = m.applied().Index
	result.LastIndex, result.LastTerm = m.lastEntry()
	result.LastIndex = max(result.LastIndex, result.AppliedIndex)
	return result, nil
}
