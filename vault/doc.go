// Package vault makes, changes and uses keys, through the node's HSM and under the rules of the replicated state.
// vault.go puts a node's parts together.
//
// It is not transport (no gRPC, no certificates of connections: a caller arrives here as a verified policy.Principal) and it is not consensus: raft, membership
// and leases are behind ports that vault/control owns and cmd wires.
//
// The parts, each with its state, its goroutines, its calls between nodes and its tests
//
//	Control   vault/control            gets commands into the log, and restrictions into force
//	Seal      vault/custody/seal       custodians, and whether this process may use the master
//	Members   vault/identity/members   nodes and clients: founding, admission, removal, certificates, status
//	Record    vault/audit/record       the lifecycle log
//	Access    vault/identity/access    grants, groups and requests for approval
//	Logins    vault/identity/oidc      sessions for people who log in at an OpenID Connect provider
//	Issuers   vault/issuer             certificates and tokens for others
//	Factors   vault/identity/factors   TOTP devices and security keys
//	AWS       vault/identity/awscreds  the secrets by which SigV4 signatures are checked
//	Objects   vault/objects            the secrets of KMIP clients
//	Tang      vault/tang               key uses for Clevis
//	Calendar  vault/health/calendar    everything that ends; Calls reports which credentials are in use
//	Misuse    vault/health/misuse      attempts that raise an alert, and decoys
//	Replicas  vault/health/replicas    compares the records in the nodes' memory
//	Uses      vault/uses               who has used a key; Dependants reports what speaks against retiring a version
//	Keys      keys.go, keycheck.go, keyorder.go, import.go, export.go
//	Crypto    crypto.go, public.go, ciphertext.go, exceptions.go: the use of keys; ownsecrets.go: for the cluster's own secrets
//	Classes   classes.go
//	Backups   backup.go: the cluster in a file of vault/custody/backup
//	          budget.go: the cluster's side of use budgets; schedule.go: what is due, and destruction
//
// Invariants: only the replicated state answers "allowed"; keys are used only through vault/guard, for the operations that
// vault/keyinfo/keyops lists; a secret that passes through here is wiped by whoever made it.
//
// Goroutines: New starts none; Run owns them all and returns when they have ended. react is called by one of them, with each new state, and never blocks.
package vault
