package vaultmove

import (
	"encoding/json/v2"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Result is what has become of a key, or would.
type Result string

// The results of a move, and of the end of a trial.
const (
	Planned    Result = "planned"    // there is work, and nothing is known to prevent it
	Moved      Result = "moved"      // this run has finished the work
	Unchanged  Result = "unchanged"  // there was no work
	Blocked    Result = "blocked"    // nothing was tried, because of the problems
	Failed     Result = "failed"     // the work was begun, and met a problem
	Unfinished Result = "unfinished" // the run ended first
	Allowed    Result = "allowed"    // the key may rotate now
)

// Report describes a move.
type Report struct {
	Source string `json:"source"`
	Folder string `json:"folder"`
	DryRun bool   `json:"dry_run"`
	// Complete means that every listed key has all of its versions here, and that they are proved. Some uses may still stay behind.
	Complete  bool       `json:"complete"`
	Keys      []*KeyPlan `json:"keys"`
	Leftovers []string   `json:"leftover_temporary_keys"` // of earlier runs; a run removes them first
}

// MarshalJSON writes an empty list as [], and not as null, so that scripts can iterate over each.
func (r Report) MarshalJSON() ([]byte, error) {
	type plain Report
	return json.Marshal(plain(r))
}

// KeyPlan is what happens to one key of Vault.
type KeyPlan struct {
	Name           string    `json:"name"`
	Type           string    `json:"type"`
	LatestVersion  uint32    `json:"latest_version"`
	Result         Result    `json:"result"`
	SetsExportable bool      `json:"sets_exportable"` // after a run: Vault was asked to set it
	Targets        []*Target `json:"targets"`
	Problems       []string  `json:"problems"`
	Notes          []string  `json:"notes"`        // differences that the move leaves as they are
	StaysBehind    []string  `json:"stays_behind"` // the uses of the key that only Vault can serve

	key *vaultKey
	err error // of the result Failed
}

// Target is a key here that takes over one use of Vault's key.
type Target struct {
	Name      string        `json:"name"`
	Algorithm hsm.Algorithm `json:"algorithm"`
	Import    []uint32      `json:"import"`    // the versions to import and prove
	Prove     []uint32      `json:"prove"`     // the versions that an earlier run imported, and did not prove
	Plaintext bool          `json:"plaintext"` // the material passes through this process
	Minimums  *Minimums     `json:"minimums"`  // nil: they were set before

	exists bool
}

// Minimums are Vault's min_decryption_version and min_encryption_version.
type Minimums struct {
	Decryption uint32 `json:"min_decryption_version"`
	Encryption uint32 `json:"min_encryption_version"`
}

func (p *KeyPlan) block(format string, args ...any) {
	if problem := fmt.Sprintf(format, args...); !slices.Contains(p.Problems, problem) { // several targets can have the same one
		p.Problems = append(p.Problems, problem)
	}
	p.Result = Blocked
}

func (p *KeyPlan) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); note != "" && !slices.Contains(p.Notes, note) { // the cluster repeats its warnings
		p.Notes = append(p.Notes, note)
	}
}

// Versions counts the versions that a run imports or proves for the key.
func (p *KeyPlan) Versions() (n int) {
	for _, t := range p.Targets {
		n += len(t.Import) + len(t.Prove)
	}
	return n
}

// conclude fills in what follows from the keys' results. It returns an error unless every key is here.
func (r *Report) conclude() error {
	left := slices.DeleteFunc(slices.Clone(r.Keys), func(p *KeyPlan) bool { return p.Result == Moved || p.Result == Unchanged })
	if r.Complete = len(left) == 0; r.Complete {
		return nil
	}
	for _, p := range left {
		if p.Result != Planned {
			p.StaysBehind = []string{"every use, until the key has moved"}
		}
	}
	cause, try := kind.NeedsApproval, "the same command after the requests are approved"
	if slices.ContainsFunc(left, func(p *KeyPlan) bool { return kind.Of(p.err) != kind.NeedsApproval }) {
		cause, try = kind.Conflict, "the same command after you have solved the problems; it continues the move"
	}
	return kind.New(cause, fmt.Sprintf("the move is incomplete for %d of %d keys, of which the first is %s; keep them in Vault",
		len(left), len(r.Keys), left[0].Name), map[string]string{kind.MetaTry: try})
}
