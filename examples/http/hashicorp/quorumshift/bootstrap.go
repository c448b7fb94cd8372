package quorumshift

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/hashicorp/raft"
)

type taskDescription struct {
	Node     string    `json:"node"`
	Data     bool      `json:"data"`
	Fresh    bool      `json:"fresh"`
	Restored checksums `json:"restored,omitempty"`
	Restarts uint64    `json:"restarts"`
	Stuck    string    `json:"stuck,omitempty"`
}

func describeTask(saved *record, hasData bool, c *condition) taskDescription {
	return taskDescription{saved.Node, hasData, !hasData && !saved.Seen, saved.Restored, c.Restarts, c.Stuck}
}

func (n *node) serveMember(w http.ResponseWriter, _ *http.Request) error {
	hasData := n.hasData()
	writeJSON(w, http.StatusOK, describeTask(n.saved(), hasData, n.condition()))
	return nil
}

func (n *node) serveBootstrap(w http.ResponseWriter, r *http.Request) error {
	var request struct {
		Cluster string `json:"cluster"`
		Nodes   []struct {
			Address string `json:"address"`
			Node    string `json:"node"`
		} `json:"nodes"`
	}
	if err := readJSON(r, &request); err != nil {
		return err
	}
	var ids []string
	for _, founder := range request.Nodes {
		ids = append(ids, memberID(founder.Address, founder.Node))
	}
	if err := n.found(request.Cluster, ids); err != nil {
		return err
	}
	writeJSON(w, http.StatusAccepted, struct{}{})
	return nil
}

// foundLocally forms a cluster from the command line. The founders have to work out each other's IDs, so
// the suffix is fixed. That's only safe for a test, because a founder that is started again gets the same ID.
func (n *node) foundLocally() error {
	var ids []string
	for _, address := range n.founders {
		ids = append(ids, memberID(address, "0"))
	}
	if err := n.commit(func(r *record) { r.ID = memberID(n.address, "0") }); err != nil {
		return err
	}
	return n.found("local", ids)
}

func (n *node) found(token string, ids []string) error {
	slices.Sort(ids)
	var founders raft.Configuration
	for i, id := range ids {
		if i > 0 && addressOf(id) == addressOf(ids[i-1]) {
			return conflict("%s is listed twice", addressOf(id))
		}
		founders.Servers = append(founders.Servers, voter(id))
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%q %q", token, ids))
	h := history{Cluster: fmt.Sprintf("%x", digest[:16])}

	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	m := n.member.Load()
	switch {
	case !slices.Contains(ids, n.currentID()):
		return conflict("this task is not one of the listed nodes")
	case n.restoring.Load() || m != nil && m.history.Cluster != h.Cluster:
		return conflict("this task already has another cluster's data")
	case m == nil:
		var err error
		if m, err = n.startEmpty(h); err != nil {
			return err
		}
	}
	// ErrCantBootstrap means that this request is a repetition, or that another founder was faster.
	if err := m.raft.BootstrapCluster(founders).Error(); !errors.Is(err, raft.ErrCantBootstrap) {
		return err
	}
	return nil
}
