package compliance

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The checks of keys. What each one claims is in the table of checks.go.

func inState(v *vaultpb.KeyVersion, states ...fsm.KeyState) bool {
	return slices.ContainsFunc(states, func(s fsm.KeyState) bool { return s.String() == v.GetState() })
}

// eachStrength visits the keys that can make new protection, now or later.
func (f *facts) eachStrength(t *tally, visit func(*vaultpb.Key, report.Strength)) {
	protects := func(v *vaultpb.KeyVersion) bool {
		return inState(v, fsm.StatePreActive, fsm.StateActive, fsm.StateSuspended)
	}
	n := 0
	for _, k := range f.keys.read(t) {
		if !slices.ContainsFunc(k.GetVersions(), protects) {
			continue
		}
		n++
		if s := f.strengths.Of(k.GetAlgorithm()); s.Status(f.now) == report.Unrated {
			t.gap("%s: the table of strengths does not have %s", k.GetName(), k.GetAlgorithm())
		} else {
			visit(k, s)
		}
	}
	t.looked(n, "keys that can make new protection")
}

func keyStrength(f *facts, a arguments, t *tally) {
	f.eachStrength(t, func(k *vaultpb.Key, s report.Strength) {
		if s.Bits < a.number("bits") {
			t.problem("%s: %s has %d bits", k.GetName(), s.Algorithm, s.Bits)
		}
	})
}

// keyIs makes the check that every algorithm has one of these statuses.
func keyIs(statuses ...report.Status) func(*facts, arguments, *tally) {
	return func(f *facts, _ arguments, t *tally) {
		f.eachStrength(t, func(k *vaultpb.Key, s report.Strength) {
			if is := s.Status(f.now); !slices.Contains(statuses, is) {
				t.problem("%s: %s is %s", k.GetName(), s.Algorithm, is)
			}
		})
	}
}

// eachSecret visits the versions whose private or secret half the cluster has.
func (f *facts) eachSecret(t *tally, visit func(*vaultpb.Key, *vaultpb.KeyVersion)) (n int) {
	for _, k := range f.keys.read(t) {
		for _, v := range k.GetVersions() {
			if !k.GetPublicOnly() && !inState(v, fsm.StateDestroyed, fsm.StateDestroyedCompromised) {
				visit(k, v)
				n++
			}
		}
	}
	return n
}

const secrets = "versions of private or secret keys"

func keyPeriod(f *facts, a arguments, t *tally) {
	n := 0
	f.eachSecret(t, func(k *vaultpb.Key, v *vaultpb.KeyVersion) {
		if !inState(v, fsm.StateActive, fsm.StateSuspended) {
			return
		}
		n++
		switch began, ends := v.GetActivatedAt().AsTime(), v.GetOriginatorPeriodEndsAt().AsTime(); {
		case v.GetOriginatorPeriodEndsAt() == nil:
			t.problem("%s version %d: active since %s, with no end", k.GetName(), v.GetVersion(), plain.Day(began))
		case ends.Sub(began) > a.period("max"):
			t.problem("%s version %d: active from %s to %s", k.GetName(), v.GetVersion(), plain.Day(began), plain.Day(ends))
		case ends.Before(f.now):
			t.problem("%s version %d: its period ended on %s, and it is still %s",
				k.GetName(), v.GetVersion(), plain.Day(ends), v.GetState())
		}
	})
	t.looked(n, "active or suspended versions")
}

func keyDescribed(f *facts, _ arguments, t *tally) {
	keys := f.keys.read(t)
	for _, k := range keys {
		if blank(k.GetOwner()) {
			t.problem("%s has no owner", k.GetName())
		} else if blank(k.GetPurpose() + k.GetDescription()) {
			t.problem("%s has no purpose and no description", k.GetName())
		}
	}
	t.looked(len(keys), "keys")
}

const generated = "generated"

func keyGenerated(f *facts, _ arguments, t *tally) {
	t.looked(f.eachSecret(t, func(k *vaultpb.Key, v *vaultpb.KeyVersion) {
		if v.GetOrigin() != generated {
			t.problem("%s version %d was %s", k.GetName(), v.GetVersion(), v.GetOrigin())
		}
	}), secrets)
}

func keyHardware(f *facts, _ arguments, t *tally) {
	t.looked(f.eachSecret(t, func(k *vaultpb.Key, v *vaultpb.KeyVersion) {
		if k.GetObject().GetRegistered() {
			t.gap("%s was registered by a KMIP client: the cluster does not know where it was made", k.GetName())
		} else if v.GetOrigin() != generated {
			t.gap("%s version %d was %s: the cluster does not know where it was made", k.GetName(), v.GetVersion(), v.GetOrigin())
		} else if v.GetMadeInSoftware() {
			t.problem("%s version %d was made in software", k.GetName(), v.GetVersion())
		}
	}), secrets)
	f.noteBoundary(t)
}

func keyConfined(f *facts, _ arguments, t *tally) {
	t.looked(f.eachSecret(t, func(k *vaultpb.Key, v *vaultpb.KeyVersion) {
		if advice.KindOf(k).HasFetchableSecret() {
			t.problem("%s is handed out to KMIP clients", k.GetName())
		} else if v.GetExportedAt() != nil {
			t.problem("%s version %d was exported on %s", k.GetName(), v.GetVersion(), plain.Day(v.GetExportedAt().AsTime()))
		} else if v.GetExportable() && k.GetExportable() != "never" {
			t.problem("%s version %d was made exportable", k.GetName(), v.GetVersion())
		}
	}), secrets)
}

func keyErased(f *facts, a arguments, t *tally) {
	n := 0
	for _, k := range slices.Concat(f.keys.read(t), f.destroyed.read(t)) {
		for _, v := range k.GetVersions() {
			switch d := v.GetDestruction(); {
			case len(d.GetExcept()) > 0:
				t.problem("%s version %d: %s left the cluster without a receipt", k.GetName(), v.GetVersion(), strings.Join(d.GetExcept(), ", "))
			case d.GetDoneAt() != nil:
				n++
			case d != nil && f.now.Sub(d.GetBegunAt().AsTime()) > a.period("within"):
				t.problem("%s version %d: receipts are missing since %s", k.GetName(), v.GetVersion(), plain.Day(d.GetBegunAt().AsTime()))
			}
		}
	}
	t.looked(n, "completed destructions")
}

// eachClass visits every key with its class.
func (f *facts) eachClass(t *tally, visit func(*vaultpb.Key, *vaultpb.Class)) {
	classes := map[string]*vaultpb.Class{}
	for _, c := range f.classes.read(t) {
		classes[c.GetName()] = c
	}
	keys := f.keys.read(t)
	for _, k := range keys {
		if c := classes[k.GetClass()]; c != nil {
			visit(k, c)
		} else if f.classes.gap == nil {
			t.gap("%s: its class %s is not in the list", k.GetName(), k.GetClass())
		}
	}
	t.looked(len(keys), "keys")
}

func secondFactor(f *facts, _ arguments, t *tally) {
	f.eachClass(t, func(k *vaultpb.Key, c *vaultpb.Class) {
		if !c.GetMfa() {
			t.problem("%s: class %s demands none", k.GetName(), c.GetName())
		}
	})
}

func useRecorded(f *facts, a arguments, t *tally) {
	f.eachClass(t, func(k *vaultpb.Key, c *vaultpb.Class) {
		if mode := c.GetUsageLog(); mode != a["mode"] && mode != "forwarded" {
			t.problem("%s: the usage log of class %s is %s", k.GetName(), c.GetName(), mode)
		}
	})
}

// approval takes the cluster's rule, or for an operation on keys that of each key's class.
func approval(f *facts, a arguments, t *tally) {
	rules := f.approvals.read(t)
	if f.approvals.gap != nil {
		return // a rule that was not read is not missing
	}
	demands := map[string]bool{} // by class; "": the cluster
	for _, r := range rules {
		if r.GetOperation() == a["operation"] && int(r.GetQuorum()) >= a.number("quorum") && r.GetApprovers() >= r.GetQuorum() {
			demands[r.GetClass()] = true
		}
	}
	switch {
	case demands[""]:
		t.seen = "the cluster has such a rule"
	case len(demands) == 0 || !slices.Contains(fsm.ApprovalOperations(true), a["operation"]):
		t.problem("there is no such rule, or too few people can approve")
	default:
		keys := f.keys.read(t)
		for _, k := range keys {
			if !demands[k.GetClass()] {
				t.problem("%s: neither the cluster nor class %s has such a rule", k.GetName(), k.GetClass())
			}
		}
		t.looked(len(keys), "keys")
	}
}
