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
	AppliedIndex     uint64         `json:"appliedIndex"`
	Members          []listedMember `json:"members"`
	MembersCommitted bool           `json:"membersCommitted"`
	Checksum         *checksum      `json:"checksum"`
	Hold             *hold          `json:"hold"`
}

type listedMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
}

func (n *node) serveStatus(w http.ResponseWriter, _ *http.Request) error {
	m := n.member.Load()
	switch {
	case m == nil:
		return errors.New("this node is waiting to be admitted")
	case m.isRemoved():
		return errors.New("this node has been removed from its cluster")
	}
	// Read the term first, so that a leader that is deposed during this call can't claim the next term.
	result := status{ID: m.id, Cluster: m.history.Cluster, Term: m.term(), Hold: m.hold.Load()}
	if leader := m.leader(); leader != "" {
		result.Leader = &leader
	}
	servers, committed := m.servers()
	if len(servers) == 0 || findServer(servers, m.id) == nil && !m.wasIncluded() {
		return errors.New("this node has been admitted, and is still receiving the data")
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
	result.LastIndex = max(m.raft.LastIndex(), result.AppliedIndex)
	writeJSON(w, http.StatusOK, result)
	return nil
}
