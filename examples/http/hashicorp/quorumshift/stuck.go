package quorumshift

import (
	"log/slog"
	"net/http"
	"time"
	"uuid"
)

const stuckPollInterval = 500 * time.Millisecond

func (n *node) endStuck() {
	n.badSnapshot.Store(false)
	n.vitals.streak.Store(0)
}

// waitWhileStuck reports whether the wait ran out. It ends the task instead if the cluster can spare it, so
// that ECS starts an empty one.
func (n *node) waitWhileStuck(data *storage, timeout <-chan time.Time) bool {
	for n.dormant.Load() == data {
		if n.isDispensable() {
			slog.Error("ending this task, because it is stuck and the other voters have the data")
			n.requestExit(givesUp)
			return false
		}
		select {
		case <-timeout:
			return true
		case <-time.After(stuckPollInterval):
		}
	}
	return false
}

func (n *node) isDispensable() bool {
	leader := n.search.found.Load()
	saved := n.saved()
	if leader == nil || leader.History != saved.Member.History {
		return false
	}
	var peers []report
	for peer := range n.survey(addressesOf(leader.Applied.Members.Servers), peerTimeout) {
		peers = append(peers, peer)
	}
	return haveHealthyQuorum(peers, saved.Member.History)
}

// haveHealthyQuorum reports whether a leader and a majority of its voters are neither stuck nor halted.
func haveHealthyQuorum(peers []report, h history) bool {
	var healthy []string
	var leader report
	for _, peer := range peers {
		if peer.Active && peer.History == h && peer.Halted == 0 && !peer.Stuck {
			healthy = append(healthy, peer.ID)
			if peer.leads() && peer.Committed {
				leader = peer
			}
		}
	}
	return isQuorum(leader.Applied.Members.Servers, healthy)
}

// serveRetire makes a stuck node give up its member, so that it can't come back after a recovery.
func (n *node) serveRetire(w http.ResponseWriter, r *http.Request) error {
	return answerRetire(w, r, func(task string) error {
		n.lifecycle.Lock()
		defer n.lifecycle.Unlock()
		if err := checkRetire(task, n.saved(), n.condition()); err != nil {
			return err
		}
		if err := n.commit((*record).retire); err != nil {
			return err
		}
		n.unload()
		n.dormant.Swap(nil).close()
		n.endStuck()
		return nil
	})
}

func answerRetire(w http.ResponseWriter, r *http.Request, retire func(task string) error) error {
	var request struct {
		Node string `json:"node"`
	}
	if err := readJSON(r, &request); err != nil {
		return err
	}
	if err := retire(request.Node); err != nil {
		return err
	}
	slog.Warn("this node has retired its member")
	writeJSON(w, http.StatusAccepted, struct{}{})
	return nil
}

func checkRetire(task string, saved *record, c *condition) error {
	switch {
	case task != saved.Node:
		return conflict("this task is %s, not %s", saved.Node, task)
	case saved.Member.Folder == "" || c.Stuck == "":
		return conflict("this node is not stuck")
	}
	return nil
}

func (r *record) retire() {
	r.ID, r.Retired, r.Member = memberID(addressOf(r.ID), uuid.New().String()), r.Member.Folder, memberRecord{}
}
