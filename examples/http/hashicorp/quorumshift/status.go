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
}

type listedMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
}

func (n *node) serveStatus(w http.ResponseWriter, _ *http.Request) error {
	m := n.member.Load()
	if m == nil {
		return errors.New("this node is waiting to be admitted")
	}
	refused := m.machine.refused.Load() != nil
	result, err := m.status()
	if err != nil {
		writeJSON(w, http.StatusServiceUnavailable, problem{Error: err.Error(), RefusedSnapshot: refused})
		return nil
	}
	result.RefusedSnapshot = refused
	writeJSON(w, http.StatusOK, result)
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
