package fsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// maxReviewed bounds the grants under one signature: each of their events names all of them.
const maxReviewed = 64

// StartReview puts every grant within a scope up for review. Denies are left out: ending one gives a right, which is no reviewer's decision.
type StartReview struct {
	Scope  Scope         `cbor:"1,keyasint,omitempty"`
	Within time.Duration `cbor:"2,keyasint,omitempty"` // what is not decided by then is overdue
	Reason string        `cbor:"3,keyasint,omitempty"`
}

func (c StartReview) concerns(_ *State, r *Resource) { r.Scopes = []Scope{c.Scope} }

func (c StartReview) apply(x *execution) error {
	if c.Within < MinPeriod || c.Within > MaxPeriod {
		return invalid("a review must last %s to 100 years, not %s", MinPeriod, c.Within)
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	within := x.state.Access().naming(func(g *Grant) bool { return !g.Deny && c.Scope.Contains(g.Scope) })
	if len(within) == 0 {
		return refuse(CodeNotFound, "there is no grant within %s", clip(string(c.Scope)))
	}
	due := x.state.now.Add(c.Within)
	for _, g := range within {
		next := *g
		next.InReview, next.ReviewBy = true, min(g.ReviewBy, due)
		x.state.grants.Set(g.ID(), &next)
	}
	x.state.access = new(accessIndex)
	x.emit(Event{Subject: clusterSubject, Reason: c.Reason, Detail: fmt.Sprintf("path=%s grants=%d due=%s", c.Scope, len(within), due)})
	return nil
}

// DecideReview confirms grants, or revokes them. The reviewer has signed warrant.ReviewMessage with the key of his credential, and the log keeps the signature.
type DecideReview struct {
	Grants    []string          `cbor:"1,keyasint,omitempty"` // ids
	Revoke    bool              `cbor:"2,keyasint,omitempty"`
	Reason    string            `cbor:"3,keyasint,omitempty"`
	Signature warrant.Signature `cbor:"4,keyasint,omitzero"`
}

// concerns: of a grant that is not there only those hear who may review everything.
func (c DecideReview) concerns(s *State, r *Resource) {
	for _, id := range c.Grants {
		scope := Everything
		if g := s.Access().Grant(id); g != nil {
			scope = g.Scope
		}
		r.Scopes = append(r.Scopes, scope)
	}
}

func (c DecideReview) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	if !c.Revoke {
		x.gives()
	} else if err := x.restrictAll(); err != nil {
		return err
	}
	signed := fmt.Sprintf(" grants=%s key=%x signature=%x", joined(c.Grants), c.Signature.Key, c.Signature.Value)
	for _, id := range c.Grants {
		g := *x.state.Access().Grant(id)
		if c.Revoke {
			g.remove(x, c.Reason, signed)
			continue
		}
		g.InReview, g.ReviewedBy, g.ReviewedAt, g.ReviewBy = false, x.entry.Actor, x.state.now, x.state.now.Add(g.ReviewAfter)
		x.state.grants.Set(id, &g)
		x.state.access = new(accessIndex)
		x.emit(Event{Subject: grantSubject(id), SubjectID: id, From: "in force", To: "confirmed", Reason: c.Reason, Detail: g.String() + signed})
	}
	return nil
}

// replay removes the grants. The lifecycle log has the command only if it revoked them.
func (c DecideReview) replay(r *restore) Taken {
	var parts []Command
	for _, id := range c.Grants {
		if g := r.state.Access().Grant(id); g != nil {
			parts = append(parts, ChangeGrants{Remove: []Rule{g.Rule}, Reason: c.Reason})
		}
	}
	return r.repeat(clusterSubject, parts...)
}

func (c DecideReview) check(x *execution) error {
	if n := len(c.Grants); n == 0 || n > maxReviewed {
		return invalid("a review decision must cover 1 to %d grants, not %d", maxReviewed, n)
	}
	if sha256.Sum256(c.Signature.Key) != x.entry.Credential.Key || !c.Signature.Verifies(warrant.ReviewMessage(string(x.entry.RequestID), c.Revoke, c.Grants)) {
		return refuse(CodeDenied, "the reviewer's signature is missing or does not cover this decision: "+
			"use this release's conclave or its Go client")
	}
	me := WhoOf(x.entry.Actor)
	for i, id := range c.Grants {
		g := x.state.Access().Grant(id)
		switch {
		case g == nil || slices.Contains(c.Grants[:i], id):
			return refuse(CodeNotFound, "there is no grant %s, or it is named twice; see conclave grant list", clip(id))
		case g.Deny:
			return invalid("%s is a deny, which is not reviewed: remove it with conclave grant remove", id)
		case !c.Revoke && g.Who.includes(x.state, me, x.entry.Credential):
			return refuse(CodeDenied, "grant %s applies to you, so someone else must confirm it", id)
		}
	}
	return ValidReason(c.Reason)
}

// includes reports whether w is somebody, or a group that the state knows him to be in.
func (w Who) includes(s *State, who Who, shown Credential) bool {
	if !w.IsGroup() {
		return w == who
	}
	if g := s.Access().Group(string(w[1:])); g != nil {
		return slices.ContainsFunc(g.Members, func(m Member) bool { return m.Who == who })
	}
	c, _ := s.Certificate(shown)
	return slices.ContainsFunc(c.Session().Groups, func(group string) bool { return w == Who("@"+who.Authority()+"/"+group) })
}
