package warrant

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
)

// Request is what approvers sign of a command that needs them. An approver's program computes the hash from what it shows, and trusts no node for it.
type Request struct {
	Requester string   `cbor:"1,keyasint,omitempty"` // spiffe://CLUSTER/ROLE/NAME, so it names the cluster too
	Epoch     uint32   `cbor:"2,keyasint,omitempty"`
	Index     uint64   `cbor:"3,keyasint,omitempty"` // of the entry that opened it: with the epoch it never comes again, so a signature counts once
	Expires   int64    `cbor:"4,keyasint,omitempty"` // Unix milliseconds
	Command   []byte   `cbor:"5,keyasint,omitempty"` // as fsm.EncodeCommand writes it
	Basis     [32]byte `cbor:"6,keyasint,omitzero"`  // hash of the object and the rules as they were then
}

// Hash is over all of it.
func (r Request) Hash() [32]byte {
	return sha256.Sum256(message("conclave/v1/request", r.Requester, strconv.FormatUint(uint64(r.Epoch), 10), strconv.FormatUint(r.Index, 10),
		strconv.FormatInt(r.Expires, 10), string(r.Command), string(r.Basis[:])))
}

// ID is the first 80 bits of the hash, in hex. So whoever is told an id can be shown no other request under it.
func (r Request) ID() string {
	hash := r.Hash()
	return hex.EncodeToString(hash[:10])
}

// VerdictMessage is what somebody signs to approve the request with a hash, or to reject it.
func VerdictMessage(hash [32]byte, approve bool) []byte {
	return message("conclave/v1/verdict", hex.EncodeToString(hash[:]), strconv.FormatBool(approve))
}

// ReviewMessage is what a reviewer signs to confirm grants or to revoke them. request is the id of his call, and a grant's id is the hash of what it says.
func ReviewMessage(request string, revoke bool, grants []string) []byte {
	return message(append([]string{"conclave/v1/review", request, strconv.FormatBool(revoke)}, grants...)...)
}
