// Package seal is the seal of a node: whether this process may use the cluster's master, how custodians make the master (genesis) and open it on each node
// (unseal), and how an order, a lost device or another process of the same node closes it.
//
// It is not the cryptography of shares and signatures (vault/custody/ceremony), nor what the custodians decided (fsm). Custodians also
// appoint administrators: that is a certificate, and stands with the others in package vault.
//
//	seal.go      may this process use its master; seal orders; a master that the token kept, or lost by itself
//	mode.go      the setting seal, and shares that were given for another one
//	genesis.go   the ceremony that makes the master, and the node that deals shares
//	change.go    shares for other custodians, or of a new master; drills
//	open.go      a master on its way into the token, and its report
//	rotation.go  rewrapping all keys, and erasing the former master
//	restart.go   this node's restart key and file
//	escrow.go    the other nodes' restart keys
//	view.go      who belongs to the cluster now, signed by each node, for custodians who are about to give shares
//	unseal.go    who the custodians are; shares on their way to each node, and the last one that is needed
//
// Invariants: only a committed report opens the guard, and a later seal order closes it, whatever the token does; the secret exists in clear inside one function; a
// share goes only to members with the key that the custodians signed, and never through the log.
//
// Goroutines: New starts none. Run has two: for a kept master, and for restart keys; what takes time goes to the control plane's background work. Whoever seals, unseals or restores holds
// unsealing, for which nobody waits longer than his context; the mutexes of dealer, restarts and escrow are never held over a call to another node.
package seal
