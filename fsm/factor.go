package fsm

import (
	"cmp"
	"slices"
	"time"
)

const (
	// FactorLife is how long a second factor counts after it was shown.
	FactorLife = 5 * time.Minute
	// FactorStep is the period of TOTP (RFC 6238).
	FactorStep = 30 * time.Second
	// FactorKey seals the secrets of second factors, so that no disk or backup has one in clear.
	FactorKey KeyName = OwnKeys + "factors"
	// ShowFactor says what to do where one is missing.
	ShowFactor = "show it with conclave factor verify, or log in again"

	// After freeFailures wrong codes in a row there is one try in each factorLock: three codes in a million fit, so a thief needs ten years.
	freeFailures    = 5
	factorLock      = 15 * time.Minute
	maxSealedFactor = 256
)

// Factor is somebody's TOTP device.
type Factor struct {
	Holder      Actor         `cbor:"1,keyasint,omitempty"`
	Sealed      []byte        `cbor:"2,keyasint,omitempty"` // its secret, under FactorKey
	Index       uint64        `cbor:"3,keyasint,omitempty"` // of its enrolment
	Step        uint64        `cbor:"4,keyasint,omitempty"` // of the last code that was accepted; 0: none was, and it may be enrolled anew
	Failures    uint32        `cbor:"5,keyasint,omitempty"` // since then
	LockedUntil Time          `cbor:"6,keyasint,omitempty"`
	Shown       []FactorShown `cbor:"7,keyasint,omitempty"` // at most one a step, for FactorLife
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
	by, _ := x.state.Certificate(x.entry.Credential)
	switch was := x.state.Factors().Of(who); {
	case who.Role() == RoleCustodian || by.Token != nil && by.Role != RoleForeign:
		return refuse(CodeDenied, "a second factor is enrolled with a certificate, or after conclave login")
	case was != nil && was.Step != 0:
		return refuse(CodeExists, "you have a second factor; if its device is lost, ask for a reset: conclave factor reset %s", WhoOf(who))
	case was == nil && x.state.factors.Len() >= MaxIdentities:
		return refuse(CodeLimit, "%d second factors are enrolled, which is the limit", MaxIdentities)
	}
	if err := validSize("the sealed secret", c.Sealed, 1, maxSealedFactor); err != nil {
		return err
	}
	x.state.factors.Set(who, &Factor{Holder: who, Sealed: c.Sealed, Index: x.index})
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
	case was == nil || was.Index != c.Enrolled:
		return refuse(CodeConflict, "your second factor was reset or enrolled anew meanwhile")
	case now.Before(was.LockedUntil):
		return refuse(CodeDenied, "too many wrong codes: no code is looked at before %s", was.LockedUntil)
	case c.Step != 0 && c.Step <= was.Step:
		return refuse(CodeDenied, "this code was used already: wait for the next one")
	case c.Step > uint64(now.Add(clockGrace).Sub(0)/FactorStep):
		return refuse(CodeConflict, "the clock of the node that looked at the code is ahead of the cluster's; see conclave status")
	}
	f, told := *was, Event{Subject: identitySubject(was.Holder), To: "wrong", Detail: "credential=" + x.entry.Credential.Serial}
	if c.Step != 0 {
		f.Shown = slices.DeleteFunc(slices.Clone(f.Shown), func(s FactorShown) bool { return !s.Until.After(now) })
		f.Step, f.Failures, f.Shown = c.Step, 0, append(f.Shown, FactorShown{x.entry.Credential, now.Add(FactorLife)})
		told.To = "verified"
	} else if f.Failures++; f.Failures >= freeFailures {
		f.LockedUntil = now.Add(factorLock)
	}
	x.state.factors.Set(f.Holder, &f)
	x.emit(told)
	return nil
}

// ResetFactor forgets somebody's device, so that he can enrol another. It always needs approval: else whoever has stolen a certificate would do it.
type ResetFactor struct {
	Who    Who    `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c ResetFactor) holder(s *State) Actor { return c.Who.Actor(s.cluster.ID) }
func (c ResetFactor) basis(s *State) any    { return s.Factors().Of(c.holder(s)).Index }

func (c ResetFactor) apply(x *execution) error {
	who := c.holder(x.state)
	if x.state.Factors().Of(who) == nil {
		return refuse(CodeNotFound, "%s has no second factor here", clip(string(c.Who)))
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
