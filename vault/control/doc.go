// Package control is the control plane of a node: how a command gets into the replicated log, how a restriction comes into force on every node, and how
// this node's state is asked who may do what. The parts of package vault stand on it.
//
// It is not what commands mean (that is fsm), not consensus (raft, leases and connections are behind the ports Proposer and Peers, which cmd wires), and
// no part of it uses a key.
//
//	control.go   the state of this node and of the leader; consistency tokens; background work
//	write.go, leader.go   a command's way: entry node → leader → log, and back
//	barrier.go   acknowledging restrictions
//	clock.go     comparing the nodes' clocks, and stamping
//	peers.go     what nodes ask of each other: each part registers its own questions
//	patience.go  how waits grow with the round trips between the nodes
//	errors.go    the errors that all parts share, and how they cross from node to node
//
// Invariants: the leader authorises each command before it is proposed, from a state that has all entries of earlier terms. A restriction is acknowledged
// only when no node can act against it. Only a node whose word counts may speak for a client.
//
// Goroutines: New starts none; Run owns them all, those of Background too, and returns when they have ended. Handlers are registered before Run and
// not changed afterwards. A lock is held for a map access and never for a call.
package control
