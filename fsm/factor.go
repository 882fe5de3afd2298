package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

const (
	// FactorLife is how long a second factor counts after it was shown.
	FactorLife = 5 * time.Minute
	// FactorStep is the period of TOTP (RFC 6238).
	FactorStep = 30 * time.Second
	// FactorKey seals the secrets of second factors and of providers, so that no disk or backup has one in clear.
	FactorKey KeyName = OwnKeys + "factors"
	// ShowFactor says what to do where one is missing.
	ShowFactor = "verify it with conclave factor verify, or log in again"

	// After freeFailures wrong codes in a row there is one try in each factorLock: three codes in a million fit, so a thief needs ten years.
	freeFailures    = 5
	factorLock      = 15 * time.Minute
	maxSealedFactor = 256
)

// Factor is what somebody has as a second factor: a TOTP device, security keys, or both.
type Factor struct {
	Holder      Actor         `cbor:"1,keyasint,omitempty"`
	Sealed      []byte        `cbor:"2,keyasint,omitempty"` // the secret of the TOTP device, under FactorKey; empty: he has none
	Index       uint64        `cbor:"3,keyasint,omitempty"` // of its enrolment
	Step        uint64        `cbor:"4,keyasint,omitempty"` // of the last code that was accepted; 0: none was, and it may be enrolled anew
	Failures    uint32        `cbor:"5,keyasint,omitempty"` // since then
	LockedUntil Time          `cbor:"6,keyasint,omitempty"`
	Shown       []FactorShown `cbor:"7,keyasint,omitempty"` // one for each credential, for FactorLife
	Keys        []SecurityKey `cbor:"8,keyasint,omitempty"`
	Answered    Time          `cbor:"9,keyasint,omitempty"`  // when the last challenge was made that a key has answered
	Since       uint64        `cbor:"10,keyasint,omitempty"` // index of the enrolment by which it first counted
}

// Counts reports whether its holder has a second factor. A device of which no code was seen is none yet.
func (f *Factor) Counts() bool { return f != nil && (f.Step != 0 || len(f.Keys) > 0) }

// show has it count for the caller's credential.
func (f *Factor) show(x *execution) {
	f.Shown = slices.DeleteFunc(slices.Clone(f.Shown), func(s FactorShown) bool { return !s.Until.After(x.state.now) || s.Credential == x.entry.Credential })
	f.Shown = append(f.Shown, FactorShown{x.entry.Credential, x.state.now.Add(FactorLife)})
}

// enrolling returns a copy of the caller's record, for another device. Who has one shows it, or a thief of his credential would add his own.
func (x *execution) enrolling() (Factor, error) {
	who, factors := x.entry.Actor, x.state.Factors()
	by, _ := x.state.Certificate(x.entry.Credential)
	switch was := factors.Of(who); {
	case was.Counts() && !factors.Until(who, x.entry.Credential).After(x.state.now):
		return Factor{}, refuse(CodeDenied, "you have a second factor, so adding another requires it: %s", ShowFactor)
	case was.Counts():
		return *was, nil
	case who.Role() == RoleCustodian || by.Token != nil && by.Role != RoleForeign:
		return Factor{}, refuse(CodeDenied, "to enrol your first second factor, call with a certificate or after conclave login")
	case was == nil && x.state.factors.Len() >= MaxIdentities:
		return Factor{}, refuse(CodeLimit, "%d second factors are enrolled, which is the limit", MaxIdentities)
	}
	return Factor{Holder: who}, nil // a device that was never confirmed ends here: it may be a thief's
}

// FactorShown says for which credential a code counts. Another certificate of the same name gains nothing by it.
type FactorShown struct {
	Credential Credential `cbor:"1,keyasint,omitzero"`
	Until      Time       `cbor:"2,keyasint,omitempty"`
}

// Factors answers who has a second factor, and who has shown it.
type Factors struct{ state *State }

// Factors of all identities.
func (s *State) Factors() Factors { return Factors{s} }

// Of is somebody's device; nil if there is none. It must not be modified.
func (fs Factors) Of(who Actor) *Factor {
	f, _ := fs.state.factors.Get(who)
	return f
}

// Until is how long the second factor counts that was shown with a credential, here or at the provider; zero: none was.
func (fs Factors) Until(who Actor, shown Credential) (until Time) {
	if who.Role() == RoleForeign {
		c, _ := fs.state.Certificate(shown)
		until = c.Session().FactorUntil
	}
	if f := fs.Of(who); f != nil {
		for _, s := range f.Shown {
			if s.Credential == shown {
				until = max(until, s.Until)
			}
		}
	}
	return until
}

func identitySubject(a Actor) string { return "identity/" + string(WhoOf(a)) }

// EnrolFactor records the caller's own device. It counts from its first code on.
type EnrolFactor struct {
	Sealed []byte `cbor:"1,keyasint,omitempty"`
}

func (c EnrolFactor) apply(x *execution) error {
	who := x.entry.Actor
	if was := x.state.Factors().Of(who); was != nil && was.Step != 0 {
		return refuse(CodeExists, "you already have a second factor; if its device is lost, ask for a reset: %s",
			suggest.Command("conclave factor reset %s", WhoOf(who)))
	}
	f, err := x.enrolling()
	if err := cmp.Or(err, validSize("the sealed secret", c.Sealed, 1, maxSealedFactor)); err != nil {
		return err
	}
	f.Sealed, f.Index = c.Sealed, x.index
	x.state.factors.Set(who, &f)
	x.emit(Event{Subject: identitySubject(who), To: "enrolled"})
	return nil
}

// VerifyFactor says what a node found of the caller's code. A wrong one is recorded too, and the caller hears nothing before: so every guess is counted, on whatever node.
type VerifyFactor struct {
	Enrolled uint64 `cbor:"1,keyasint,omitempty"` // Factor.Index
	Step     uint64 `cbor:"2,keyasint,omitempty"` // that the code is of; 0: it is wrong
}

func (c VerifyFactor) apply(x *execution) error {
	was, now := x.state.Factors().Of(x.entry.Actor), x.state.now
	switch {
	case was == nil || len(was.Sealed) == 0 || was.Index != c.Enrolled:
		return refuse(CodeConflict, "your second factor was reset or enrolled again in the meantime")
	case was.Step == 0 && was.Counts() && !x.state.Factors().Until(was.Holder, x.entry.Credential).After(now): // else a device that waits would be a second factor that nobody sees
		return refuse(CodeDenied, "verify your security key in the console before the first code of this device")
	case now.Before(was.LockedUntil):
		return refuse(CodeDenied, "too many wrong codes: no code is accepted before %s", was.LockedUntil)
	case c.Step != 0 && c.Step <= was.Step:
		return refuse(CodeDenied, "this code was already used: wait for the next one")
	case c.Step > uint64(now.Add(clockGrace).Sub(0)/FactorStep):
		return refuse(CodeConflict, "the clock of the node that checked the code is ahead of the cluster's; see conclave status")
	}
	f, told := *was, Event{Subject: identitySubject(was.Holder), To: "wrong", Detail: "credential=" + x.entry.Credential.Serial}
	if c.Step != 0 {
		f.Step, f.Failures, f.Since, told.To = c.Step, 0, cmp.Or(f.Since, f.Index), "verified"
		f.show(x)
	} else if f.Failures++; f.Failures >= freeFailures {
		f.LockedUntil = now.Add(factorLock)
	}
	x.state.factors.Set(f.Holder, &f)
	x.emit(told)
	return nil
}

// ResetFactor forgets all of somebody's devices, so that he can enrol another. It always needs approval: else whoever has stolen a certificate would do it.
type ResetFactor struct {
	Who    Who    `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c ResetFactor) holder(s *State) Actor { return c.Who.Actor(s.cluster.ID) }

// basis does not change with further devices: else who has stolen one would outdate every request to end it.
func (c ResetFactor) basis(s *State) any {
	f := s.Factors().Of(c.holder(s))
	return cmp.Or(f.Since, f.Index)
}

func (c ResetFactor) apply(x *execution) error {
	who := c.holder(x.state)
	if x.state.Factors().Of(who) == nil {
		return refuse(CodeNotFound, "%s has no second factor", clip(string(c.Who)))
	}
	if err := cmp.Or(ValidReason(c.Reason), x.demandIf(true, approveReset)); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.factors.Delete(who)
	x.emit(Event{Subject: identitySubject(who), From: "enrolled", Reason: c.Reason})
	return nil
}

func (c ResetFactor) replay(r *restore) Taken { return r.repeat(clusterSubject, c) }
