package token

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

// ErrNotTried means that a device's PIN was not sent to it, because its last attempt failed. It matches hsm.ErrPIN.
var ErrNotTried = fmt.Errorf("%w, or is in doubt, and was not tried again", hsm.ErrPIN)

// history is what is kept about the logins to one token. Nothing in it is derived from a PIN.
type history struct {
	// Failures counts the attempts since the last accepted one. An attempt is counted before it is made, so that a crash cannot hide it.
	Failures int `json:"failures"`
	// Refused is true if the device refused the last attempt, and false if that attempt had no clear answer.
	Refused bool `json:"refused"`
	// Tried is the PIN file of the last attempt. Accepted is that of the last accepted one, until the device refuses it.
	Tried    stamp `json:"tried"`
	Accepted stamp `json:"accepted"`
	// Steady is true if a later start of the node found Tried unchanged, so that starting is not what changes the file.
	Steady bool `json:"steady"`
	// Retry is hsm.pin_retry at the last attempt.
	Retry int `json:"retry"`
}

// proven reports whether the device has accepted this version of the PIN file, and not refused it since.
func (h history) proven(f pinFile) bool { return f.known() && f.stamp == h.Accepted }

// allows decides whether the PIN in f may be tried.
//
// A file that is written again at each start looks like a corrected one, because its content must not be remembered. Where the two cannot
// be told apart, a change therefore earns only the second attempt in a row: the third locks many devices.
func (h history) allows(f pinFile, retry int) bool {
	switch {
	case h.Failures == 0, retry > h.Retry:
		return true
	case h.proven(f): // a power cut during a login must not keep the node down
		return h.Failures == 1 || f.stamp != h.Tried
	case !f.known(), f.mounted, f.stamp == h.Tried:
		return false
	case h.Steady && f.sameFile(h.Tried):
		return true
	}
	return h.Failures == 1 && (h.Steady || !f.delivered || f.sameFile(h.Tried))
}

// counting returns the history with one more attempt whose answer is not known.
func (h history) counting(f pinFile, retry int) history {
	return history{Failures: h.Failures + 1, Tried: f.stamp, Accepted: h.Accepted, Retry: retry}
}

// refused returns the history after the device has refused the last attempt.
func (h history) refused() history {
	if h.Refused = true; h.Accepted == h.Tried {
		h.Accepted = stamp{}
	}
	return h
}

// A role is one of the PINs that a token may be given in the course of one command. Each has a history of its own.
type role string

const (
	userPIN    role = "user"
	nextPIN    role = "next"   // of an interrupted change, see Next
	formerPIN  role = "former" // of hsm.soft.previously_sealed_by, if it has a file of its own
	officerPIN role = "officer"
)

// attempts keeps restarts and repeated commands from locking a device with a stored PIN. It implements pkcs11.Attempts.
type attempts struct {
	opener opener
	module string
	role   role
	file   pinFile
}

// stored is a PIN with what is known about its source.
type stored struct {
	pin   []byte
	role  role
	file  pinFile
	typed bool // a person who types a PIN asks for the attempt
}

// read gets a PIN from its source. The caller wipes it.
func read(source config.PIN, role role) (s stored, err error) {
	s = stored{role: role, file: examine(source), typed: source.Prompt}
	s.pin, err = source.Read()
	return s, err
}

func (a attempts) record(token string) (*record, error) {
	name := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s", a.module, token, a.role))
	return openRecord(a.opener, fmt.Sprintf("%x", name[:6]))
}

// Try implements pkcs11.Attempts. The record stays locked during the login, so that processes that start together make one attempt.
func (a attempts) Try(token string, login func() (pkcs11.Verdict, error)) error {
	r, err := a.record(token)
	if err != nil {
		return unrecorded(err)
	}
	defer r.close()
	before, retry := r.History, a.opener.cfg.HSM.PINRetry
	if !before.allows(a.file, retry) {
		return a.withhold(r)
	}
	counted := before.counting(a.file, retry)
	if err := r.write(counted); err != nil {
		return unrecorded(err)
	}
	verdict, err := login()
	after := counted
	switch {
	case verdict == pkcs11.Accepted:
		after = history{Tried: a.file.stamp, Accepted: a.file.stamp, Retry: retry}
	case verdict == pkcs11.Refused:
		after = counted.refused()
	case verdict == pkcs11.NotChecked, before.proven(a.file):
		_ = r.write(before) // if this fails, the attempt stays counted, which is safe
		return err
	}
	_ = r.write(after) // likewise
	if err != nil {
		return fmt.Errorf("%w. Restarts do not try this PIN again. %s", err, a.advice(r))
	}
	return nil
}

// withhold explains why the PIN is not tried, and notes a file that has stayed the same over a restart.
func (a attempts) withhold(r *record) error {
	h := r.History
	if a.opener.server && !h.Steady && h.Tried == a.file.stamp && r.Process != a.opener.id {
		h.Steady = true
		_ = r.write(h) // without the note, a change of the file may need a retry
	}
	why := "the device refused the last attempt"
	if !h.Refused {
		why = "the last attempt had no clear answer, and the device may have counted it"
	}
	if h.Tried != a.file.stamp {
		why += ", and the PIN's file may only have been written or mounted again since"
	}
	return fmt.Errorf("%w, so that the device does not lock: %s. %s", ErrNotTried, why, a.advice(r))
}

func (a attempts) advice(r *record) string {
	retry := fmt.Sprintf("To retry once, set hsm.pin_retry to %d in the node's configuration, or delete %s (conclave help pins)",
		max(r.History.Retry, a.opener.cfg.HSM.PINRetry)+1, r.source)
	if a.file.known() && !a.file.mounted && r.History.Failures == 1 && r.History.Tried == a.file.stamp {
		return "Correct the PIN in its file. " + retry
	}
	return "Check the PIN, then ask for a retry. " + retry
}

// Refused implements pkcs11.Attempts. If the refusal cannot be recorded, the next start makes one more attempt.
func (a attempts) Refused(token string) {
	a.opener.server = false // the running node has the disk's reserve open itself
	if r, err := a.record(token); err == nil {
		defer r.close()
		_ = r.write(r.History.counting(a.file, max(r.History.Retry, a.opener.cfg.HSM.PINRetry)).refused())
	}
}

// unrecorded includes the cause only as text, because callers take fs.ErrNotExist for a missing token.
func unrecorded(cause error) error {
	return errors.New("the device's PIN was not tried, because the attempt cannot be recorded, and repeating a wrong PIN would lock " +
		"the device: " + cause.Error() + "; make the data directory writable, or free some space there, and retry")
}
