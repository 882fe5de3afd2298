// Package members is who belongs to a cluster, nodes and clients alike: how a cluster is founded, how nodes are admitted, taken out of service and removed, what
// they say of themselves, and who gets a certificate.
//
// It is not raft's configuration, which follows the state (package cluster), nor the right to do something (vault/policy). Custodians are
// not members: vault/custody/seal has their roster, and takes their word for who is appointed administrator.
//
//	found.go         the first node makes the cluster
//	passing.go       the founder's authority, until the cluster has one of its own (package vault)
//	secrets.go       what a node must know before it has a state; the gossip key
//	admission.go     join tokens, and what they are good for
//	certificates.go  clients' certificates, also those that custodians appoint administrators with
//	approvers.go     the certificates with which custodians reappoint expired approvers
//	nodes.go         orders about nodes; what this node says of itself; the feature level
//	status.go        how all are
//
// Invariants: secrets exist in clear within one call, and rest sealed to nodes' HSMs; no certificate is released before the log has it; a stranger learns
// nothing of tokens.
//
// Goroutines: none of its own. React is called with each new state; what takes time goes to the control plane's background work. There is no lock.
package members
