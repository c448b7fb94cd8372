package quorumshift

import "github.com/hashicorp/raft"

// Node is a read-only view of this node, for [Service.Local]. Call its methods for each request, because a
// recovery or a snapshot replaces what they return.
type Node struct{ node *node }

// RaftView is the part of raft.Raft that changes nothing. A direct Apply would bypass a pause and the limits.
type RaftView interface {
	State() raft.RaftState
	Stats() map[string]string
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	GetConfiguration() raft.ConfigurationFuture
}

// Raft returns nil if the node is not a member.
func (n *Node) Raft() RaftView {
	if m := n.node.current(); m != nil {
		return struct{ RaftView }{m.raft} // so that no type assertion reaches the other methods
	}
	return nil
}

// Leader returns the IP address of the node that serves clients, or "" if none is known.
func (n *Node) Leader() (address string, self bool) {
	address = n.node.leaderAddress()
	return address, address == n.node.address
}

// Current returns this node's own state machine, which may be behind the leader's. Both results are nil if
// the node is not a member, is loading its state, or is halted.
func (n *Node) Current() (StateMachine, *Log) {
	if m := n.node.current(); m != nil && m.machine.haltedAt() == 0 {
		if current := m.machine.instance.Load(); current != nil {
			return current.state, current.log
		}
	}
	return nil, nil
}
