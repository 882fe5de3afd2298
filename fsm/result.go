package fsm

import "fmt"

// Code is the outcome of an applied entry. Numbers are append-only: they are stored, and they cross versions.
type Code uint32

const (
	CodeOK              Code = 0
	CodeInvalid         Code = 1  // malformed or outside a limit
	CodeNotFound        Code = 2  // the object is not there
	CodeExists          Code = 3  // the name or id is taken, for ever
	CodeState           Code = 4  // the key's state forbids it
	CodeNeedsApproval   Code = 5  // a request waits for its quorum
	CodeVersionConflict Code = 6  // the version is not the next one: read again
	CodeRequestReused   Code = 7  // same request id, another request
	CodeRequestExpired  Code = 8  // the request id is older than the horizon
	CodeDenied          Code = 9  // a signature, token or precondition of trust does not hold
	CodeCeremony        Code = 10 // the ceremony is not open, or not in this phase
	CodeConflict        Code = 11 // overtaken by another entry (a seal order, another deal)
	CodeLimit           Code = 12 // a limit of the catalog is reached
	CodeUninitialised   Code = 13 // no InitCluster yet
	CodeUnsupported     Code = 14 // a node of the serving set cannot use the algorithm

	CodeBudget Code = 34 // the use budget does not allow it
)

// codeNames are the words by which clients, too, know why something was refused.
var codeNames = map[Code]string{
	CodeOK: "ok", CodeInvalid: "invalid argument", CodeNotFound: "not found", CodeExists: "already exists", CodeState: "key state",
	CodeNeedsApproval: "needs approval", CodeVersionConflict: "version conflict", CodeRequestReused: "request reused",
	CodeRequestExpired: "request expired", CodeDenied: "denied", CodeCeremony: "ceremony", CodeConflict: "conflict",
	CodeLimit: "limit", CodeUninitialised: "uninitialised", CodeUnsupported: "unsupported", CodeBudget: "budget",
}

// String is the code's name in words.
func (c Code) String() string {
	if name, known := codeNames[c]; known {
		return name
	}
	return fmt.Sprintf("code %d", uint32(c))
}

// Result is what applying an entry yields; equal on every replica, and what a repeated request gets again.
type Result struct {
	Code    Code   `cbor:"1,keyasint,omitempty"`
	Message string `cbor:"2,keyasint,omitempty"` // for people: what, why, what next; empty when OK
	Index   uint64 `cbor:"3,keyasint,omitempty"` // of the entry (of the first one, for a repeat)
	Repeat  bool   `cbor:"4,keyasint,omitempty"` // this entry repeated an earlier request; not stored

	// What the caller needs of what was made.
	KeyID    KeyID      `cbor:"5,keyasint,omitempty"`
	Version  Version    `cbor:"6,keyasint,omitempty"`
	Ceremony CeremonyID `cbor:"7,keyasint,omitempty"`
	// Barrier is the index whose barrier must be done before this result is acknowledged; 0 for none. It is set for a
	// restricting entry that changed something, and for a repeat of one.
	Barrier uint64 `cbor:"8,keyasint,omitempty"`
	// Request is the id of the ChangeRequest that waits, with CodeNeedsApproval.
	Request string `cbor:"9,keyasint,omitempty"`
	Serial  string `cbor:"10,keyasint,omitempty"` // of a certificate that was issued
	// RetryAfter is set if the limit on recent requests refused the entry. It is the number of seconds until there is room for another.
	// A refusal is never stored.
	RetryAfter uint32 `cbor:"11,keyasint,omitempty" level:"7"`
}
