package fsm_test

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// fact is one thing that a state permits, or one safeguard that it has.
type fact struct {
	safeguard bool
	key       fsm.KeyName // the key without which it is moot, if there is one
	text      string
}

type facts map[fact]bool

// looserThan lists the permissions that only f has, and the safeguards that only the other state has.
func (f facts) looserThan(other facts) (all []fact) {
	for one := range f {
		if !one.safeguard && !other[one] {
			all = append(all, one)
		}
	}
	for one := range other {
		if one.safeguard && !f[one] {
			all = append(all, one)
		}
	}
	return all
}

func (f facts) permits(is bool, key fsm.KeyName, words ...any) { // any: as fmt takes them
	if is {
		f[fact{false, key, fmt.Sprintln(words...)}] = true
	}
}

func (f facts) guards(is bool, key fsm.KeyName, words ...any) {
	if is {
		f[fact{true, key, fmt.Sprintln(words...)}] = true
	}
}

// factsOf asks a state what the request pipeline would ask it. It reads no event, and calls no code of the replay.
func factsOf(s *fsm.State) facts {
	f := facts{}
	f.ofPeople(s)
	f.ofSettings(s)
	for _, k := range s.Keys("", "", 0) {
		f.ofKey(s, &k)
		f.permits(k.Renewal != nil, k.Name, "renews itself")
		for _, v := range k.Versions {
			f.permits(v.SignedOff(), k.Name, "signed off", fmt.Sprint(v.Version))
			retires := v.RetiresWithFolder() && !s.Schedule().Fates(&k, s.Time())[v.Version-1].DestroyAt.IsZero()
			f.permits(retires, k.Name, "goes with its folder", fmt.Sprint(v.Version))
		}
	}
	for w := range s.Wallets().All("") {
		for _, to := range []string{shop, cold, mallory, haven} {
			for _, amount := range []string{"1", "4"} {
				a := s.Wallets().Assess(new(ether(1<<40, amount, to)), s.KeyRecord(w.Key).SigningAction(), web)
				f.permits(a.Result.Code == fsm.CodeOK && a.Approval == "", w.Key, "pays", amount, to)
			}
		}
	}
	return f
}

func (f facts) ofPeople(s *fsm.State) {
	for _, c := range s.Certificates("", 0) {
		p := policy.Principal{ID: fsm.ActorOf(s.ClusterID(), c.Role, c.Name), Credential: c.Credential}
		f.permits(c.RevokedAt == 0 && !s.Time().After(c.End()), "", "credential", c.Name, c.Serial)
		f.guards(s.Factors().Of(p.ID).Counts(), "", "second factor", p.ID)
		for _, op := range []fsm.Action{fsm.OpSign, fsm.ActionSuspend} {
			f.permits(s.KeyRecord("k") != nil && c.Role == fsm.RoleUser && policy.Authorize(s, p, op, s.OfKey("k")) == nil, "k", c.Name, op)
		}
	}
	for _, p := range s.Passkeys().All() {
		for _, group := range p.Groups {
			f.permits(true, "", "passkey", p.ID(), group)
		}
	}
	for _, g := range s.Access().Grants() {
		f.permits(!g.Deny, "", g.Rule)
		f.guards(g.Deny, "", g.Rule)
	}
	for _, g := range s.Access().Groups() {
		for _, m := range g.Members {
			f.permits(true, "", "member", g.Name, m)
		}
	}
	for _, a := range s.Foreign().Authorities() {
		for _, name := range []string{"eve", "kim"} {
			_, _, denied := s.Foreign().Denial(&a, "7f", name)
			f.permits(a.Stands() == nil && !denied, "", "admits", a.Name, a.Match, name)
		}
	}
	roster, _ := s.Roster()
	for _, c := range roster.Custodians {
		f.permits(true, "", "custodian", c.Name)
	}
}

func (f facts) ofSettings(s *fsm.State) {
	for _, rule := range s.Approvals().Rules() {
		for n := range rule.Quorum {
			f.guards(true, "", "approval", n+1, rule.Operation, rule.Groups)
		}
	}
	for _, m := range s.Mounts() {
		f.guards(m.Disabled, "", "disabled", m.Folder)
		f.guards(m.NoUpsert || m.Disabled, "", "no upsert", m.Folder)
		f.permits(m.Option(fsm.MountExportable) == "true" && !m.Disabled, "", "makes exportable keys", m.Folder)
	}
	f.guards(s.FolderRequiringUniqueNames("kmip/db") != "", "", "unique names")
	for _, is := range s.Issuers().All() {
		for _, template := range is.Templates {
			f.permits(true, is.Key, "issues", template.Names)
		}
		for c := range s.Issuers().IssuedBy(is.Key, "") {
			f.guards(!c.RevokedAt.IsZero(), is.Key, "revoked", c.Serial)
		}
	}
}

func (f facts) ofKey(s *fsm.State, k *fsm.Key) {
	class, limit := s.Classes().Record(k.Class), s.Ledger().Limit(k)
	if !slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return v.State < fsm.StateDestroying }) {
		return
	}
	f.guards(s.Misuses().Decoy(k.Name), k.Name, "decoy")
	f.permits(class.UsageLog == fsm.UsageBuffered, k.Name, "buffers its usage log")
	for _, n := range []uint64{10, 1000} {
		f.permits(limit.Operations == 0 || limit.Operations > n, k.Name, "uses", n)
	}
	for _, v := range k.Versions {
		for _, op := range []fsm.Action{fsm.OpSign, fsm.OpVerify, fsm.OpDecrypt, fsm.OpExport, fsm.OpFetch} {
			// A version that was never active has signed nothing.
			f.permits(s.Permit(op, k, v, "").Allowed && (op != fsm.OpVerify || !v.ActivatedAt.IsZero()), k.Name, op, v.Version)
		}
		f.permits(v.CompromisedAt.IsZero(), k.Name, "raises no alert of a compromise", v.Version)
		f.permits(v.State < fsm.StateDestroyScheduled, k.Name, "raises no alert of a destruction", v.Version)
		f.permits(v.State == fsm.StateActive && plannedEnd(v) == 0, k.Name, "has no end", v.Version)
	}
	if k.Object != nil {
		f.permits(k.Object.DeactivateAt.IsZero(), k.Name, "the object has no end")
	}
	if k.Tang != nil {
		for _, network := range k.Tang.Networks {
			f.permits(true, k.Name, "answers", network)
		}
	}
}
