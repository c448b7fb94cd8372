package quorumshift

import (
	"testing"

	"github.com/hashicorp/raft"
)

var (
	ours, earlier, another = history{"c", "2"}, history{"c", "1"}, history{Cluster: "d"}
	threeVoters            = []raft.Server{voter("a-1"), voter("b-1"), voter("c-1")}
)

func TestAllowsRejoining(t *testing.T) {
	waitingB, waitingC := report{ID: "b-1", History: ours}, report{ID: "c-1", History: ours}
	running := report{ID: "b-1", History: ours, Active: true}
	leading := report{ID: "b-1", History: ours, Active: true, Leader: "b-1"}
	rival := report{ID: "d-1", History: another, Active: true, Leader: "d-1"}
	for _, test := range []struct {
		name     string
		peers    []report
		tasks    []string
		replaced history
		planned  bool
		want     bool
	}{
		{name: "nobody responds"},
		{name: "two returned together, and the third is silent", peers: []report{waitingB}},
		{name: "all voters crashed", peers: []report{waitingB, waitingC}, want: true},
		{name: "a new task has a voter's address", peers: []report{waitingB, {ID: "c-2"}}},
		{name: "a voter is in another history", peers: []report{waitingB, {ID: "c-1", History: another}}},
		{name: "a peer runs", peers: []report{running}, want: true},
		{name: "a peer runs, but another cluster has a leader", peers: []report{running, rival}},
		{name: "both clusters have a leader", peers: []report{leading, rival}, want: true},
		{name: "a restored node is electing itself", peers: []report{running, {ID: "d-1", History: another, Applied: position{Index: 1e15}}}},
		{name: "the other leader's history was replaced", peers: []report{running, {ID: "d-1", History: earlier, Active: true, Leader: "d-1"}}, replaced: earlier, want: true},
		{name: "its history was replaced", peers: []report{leading, waitingC}, replaced: ours},
		{name: "a voter is paused", peers: []report{waitingB, {ID: "c-1", History: ours, Paused: true}}},
		{name: "the silent voter's task is gone", peers: []report{waitingB}, tasks: []string{"a", "b"}, want: true},
		{name: "the silent voter's task is listed", peers: []report{waitingB}, tasks: []string{"a", "b", "c"}},
		{name: "a listed task is restoring", peers: []report{waitingB, {ID: "d-1", Recovering: true}}, tasks: []string{"a", "b", "d"}},
		{name: "the restart was planned", planned: true, want: true},
		{name: "the restart was planned, but another cluster has a leader", peers: []report{rival}, planned: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			view := surroundings{
				id: "a-1", history: ours, lastIndex: 10, servers: threeVoters, replaced: []history{test.replaced},
				peers: map[string]report{"a": {ID: "a-1", History: ours}}, tasks: test.tasks, planned: test.planned,
			}
			for _, peer := range test.peers {
				view.peers[addressOf(peer.ID)] = peer
			}
			expect(t, view.allowsRejoining(), test.want)
		})
	}
}

func TestCheckSkip(t *testing.T) {
	own := report{ID: "a-1", History: ours, Active: true, Leader: "b-1", Halted: 5, Unacknowledged: true, LastIndex: 9, LastTerm: 2}
	for name, test := range map[string]struct {
		change  func(leader *report)
		allowed bool
	}{
		"the leader has the same log":       {func(*report) {}, true},
		"the leader has more entries":       {change: func(r *report) { r.LastIndex++ }},
		"the leader has another term's log": {change: func(r *report) { r.LastTerm++ }},
		"the leader has applied the entry":  {change: func(r *report) { r.Halted = 0 }},
		"the leader halted later":           {change: func(r *report) { r.Halted = 6 }},
		"the leader may still apply it":     {change: func(r *report) { r.Halted, r.Applied.Index = 0, 4 }},
		"it may have been acknowledged":     {change: func(r *report) { r.Unacknowledged = false }},
		"the leader is silent":              {change: func(r *report) { *r = report{} }},
	} {
		t.Run(name, func(t *testing.T) {
			leader := own
			leader.ID, leader.Applied.Index = "b-1", 9
			test.change(&leader)
			expect(t, checkSkip(own, []report{own, leader}, false) == nil, test.allowed)
		})
	}
}

func TestStuckNodeIsDispensableOnlyBesideAHealthyQuorum(t *testing.T) {
	for name, test := range map[string]struct {
		change func(leader, follower *report)
		want   bool
	}{
		"both are healthy":       {func(_, _ *report) {}, true},
		"there's no leader":      {change: func(leader, _ *report) { leader.Leader = "" }},
		"the leader is halted":   {change: func(leader, _ *report) { leader.Halted = 5 }},
		"the follower is halted": {change: func(_, follower *report) { follower.Halted = 5 }},
		"the follower is stuck":  {change: func(_, follower *report) { follower.Stuck = true }},
		"the follower waits":     {change: func(_, follower *report) { follower.Active = false }},
		"it's not a voter":       {change: func(_, follower *report) { follower.ID = "d-1" }},
	} {
		t.Run(name, func(t *testing.T) {
			leader := report{ID: "b-1", History: ours, Active: true, Leader: "b-1", Committed: true}
			leader.Applied.Members.Servers = threeVoters
			follower := leader
			follower.ID = "c-1"
			test.change(&leader, &follower)
			expect(t, haveHealthyQuorum([]report{leader, follower}, ours), test.want)
		})
	}
}

func TestLargeStateGetsFewerSnapshots(t *testing.T) {
	expect(t, isSnapshotDue(20_000*minEntryWeight, 0), false)
	expect(t, isSnapshotDue(31_000*minEntryWeight, 0), true)
	expect(t, isSnapshotDue(100<<20, 1<<30), false)
	expect(t, isSnapshotDue(600<<20, 1<<30), true)
}
