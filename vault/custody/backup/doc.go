// Package backup is the file that a cluster can be brought back from: how a node writes it, how anybody verifies it without a cluster, and how it is read
// once custodians have given their shares.
//
// It is a zip archive of four members, stored as they are:
//
//	manifest.json   what the backup is of: cluster, index, rosters, the public half of the master. Readable by everybody
//	state.age       the state (fsm's snapshot), encrypted to the cluster's backup key
//	log.age         the lifecycle log from its floor up to the same index, likewise: each event behind its length, 32 bits big endian
//	SHA256SUMS      the hashes of the others, signed by the node that wrote them (a C2SP signed note)
//
// One field of the manifest is encrypted like the state, and has the nodes' settings.
//
// What took a right away since a backup is a smaller file of the same kind (WriteRestrictions). So is an increment (WriteIncrement),
// which has changes.age in the place of state.age, and only the later part of the log.
//
// Ordinary programs list and check it (unzip, sha256sum); what they do not check is the signature.
//
// It does not know where a state comes from, nor what becomes of one that is read. Open is total and bounded: it takes what it is given for a stranger's.
package backup
