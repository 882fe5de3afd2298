package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// maxLockdowns at a time: every use that is not remembered looks through them.
const maxLockdowns = 64

// Selector chooses keys by one of class, label and owner.
type Selector struct {
	Class string `cbor:"1,keyasint,omitempty"`
	Label Label  `cbor:"2,keyasint,omitzero"` // of the label users one name is enough
	Owner Who    `cbor:"3,keyasint,omitempty"`
}

// Flag is the selector as a flag of a suggested command.
func (s Selector) Flag() suggest.Part {
	switch {
	case s.Class != "":
		return suggest.Args("--class %s", s.Class)
	case s.Owner != "":
		return suggest.Args("--owner %s", s.Owner)
	}
	return suggest.Args("--label %s=%s", s.Label.Name, s.Label.Value)
}

// String is the selector as events record it, without quotes.
func (s Selector) String() string {
	switch {
	case s.Class != "":
		return "--class " + s.Class
	case s.Owner != "":
		return "--owner " + string(s.Owner)
	}
	return "--label " + s.Label.Name + "=" + s.Label.Value
}

// Chooses never takes the cluster's own keys.
func (s Selector) Chooses(k *Key) bool {
	return !k.Name.Own() && (s.Class != "" && k.Class == s.Class || s.Owner != "" && WhoOf(k.Owner) == s.Owner || slices.Contains(k.Labels, s.Label) || s.Label.Name == UsersLabel && k.MayUse(s.Label.Value))
}

// choosesAlike also takes owners that were stored without a role, and foreign names in another case.
func (s Selector) choosesAlike(k *Key) bool {
	owned := s.Owner != "" && ShortName(string(s.Owner)).Alike(ShortName(string(k.Owner)))
	return s.Chooses(k) || !k.Name.Own() && (owned || s.Label.Name == UsersLabel && k.NamesAlike(Who(s.Label.Value)))
}

// locks reports whether a lockdown takes a key, by the rule of the cluster's feature level.
func (c *Cluster) locks(s Selector, k *Key) bool {
	if c.matchesAlike() {
		return s.choosesAlike(k)
	}
	return s.Chooses(k)
}

// MissedBy lists the usable keys that a lockdown would reach at feature level 2 and does not reach here, by the command that does.
func (s *State) MissedBy(sel Selector) map[string][]string {
	if sel = s.normalSelector(sel); s.cluster.matchesAlike() || sel.Class != "" {
		return nil
	}
	missed := map[string][]string{}
	s.scanKeys(func(name KeyName, k *Key) bool {
		if sel.Chooses(k) || !sel.choosesAlike(k) || k.Destroyed() || s.cluster.Lockdown(k) != nil {
			return true
		}
		exact := Selector{Owner: WhoOf(k.Owner)}
		for _, user := range k.Users() {
			if Who(sel.Label.Value).Alike(Who(user)) {
				exact = Selector{Label: Label{Name: UsersLabel, Value: user}}
			}
		}
		command := suggest.Command("conclave lockdown start %s", exact.Flag())
		missed[command] = append(missed[command], string(name))
		return true
	})
	return missed
}

func (s Selector) concerns(_ *State, r *Resource) {
	if r.Scopes = []Scope{Everything}; s == (Selector{Class: s.Class}) {
		r.Scopes[0] = ScopeOfClass(s.Class)
	}
}

// Lockdown suspends all keys that a selector chooses, later ones too. It stands beside their states, so one entry does it for a million keys, and lifting it
// leaves each key as it was.
type Lockdown struct {
	Selector `cbor:"1,keyasint,omitzero"`
	Reason   string `cbor:"2,keyasint,omitempty"`
	By       Actor  `cbor:"3,keyasint,omitempty"`
	At       Time   `cbor:"4,keyasint,omitempty"`
	Index    uint64 `cbor:"5,keyasint,omitempty"`
}

// Lockdown finds one that a key is under; nil if there is none.
func (c *Cluster) Lockdown(k *Key) *Lockdown {
	if i := slices.IndexFunc(c.Lockdowns, func(l Lockdown) bool { return c.locks(l.Selector, k) }); i >= 0 {
		return &c.Lockdowns[i]
	}
	return nil
}

func (c *Cluster) leavesLockdown(was, is *Key) bool {
	return slices.ContainsFunc(c.Lockdowns, func(l Lockdown) bool { return c.locks(l.Selector, was) && !c.locks(l.Selector, is) })
}

// StartLockdown begins one. If the selector has one already it gets the new reason, and what was approved to lift it no longer counts.
type StartLockdown struct {
	Selector `cbor:"1,keyasint,omitzero"`
	Reason   string `cbor:"2,keyasint,omitempty"`

	// The lifecycle log's copy names the keys that a label or an owner chose: in a backup they may have another. More: they are too many.
	Keys []string `cbor:"3,keyasint,omitempty"`
	More bool     `cbor:"4,keyasint,omitempty"`
}

// missed are the subjects that a restore holds, because the lockdown chose them and does not here.
func (c StartLockdown) missed(s *State) (all []string) {
	for _, name := range c.Keys {
		if k := s.KeyRecord(KeyName(name)); k != nil && !k.Destroyed() && !s.cluster.locks(c.Selector, k) {
			all = append(all, keySubject(k.Name))
		}
	}
	if c.More || len(all) > 16 {
		return []string{clusterSubject}
	}
	return all
}

// locksDown reports whether an update brings a key under a lockdown.
func (c UpdateKey) locksDown(s *State) bool {
	k := s.KeyRecord(c.Name)
	if k == nil {
		return false
	}
	next := Key{Name: k.Name, Labels: c.SetLabels}
	if c.Owner != nil {
		next.Owner = Actor(*c.Owner)
	}
	return slices.ContainsFunc(s.cluster.Lockdowns, func(l Lockdown) bool {
		return l.Class == "" && s.cluster.locks(l.Selector, &next) && !s.cluster.locks(l.Selector, k)
	})
}

func (c StartLockdown) apply(x *execution) error {
	if c.Selector != (Selector{Class: c.Class}) && c.Selector != (Selector{Label: c.Label}) && c.Selector != (Selector{Owner: c.Owner}) || c.Selector == (Selector{}) {
		return invalid("a lockdown must select one class, label or owner")
	}
	if c.Label.Name == UsersLabel && strings.Contains(c.Label.Value, ",") && !x.alone { // it would choose only the keys with the list in this order
		return invalid("a lockdown can select only one user of the label %s: start one for each", UsersLabel)
	}
	if strings.TrimSpace(c.Reason) == "" {
		return invalid("a lockdown needs a reason (--reason), which is recorded for auditors")
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	keys, room, logged := 0, maxRestriction*3/4, StartLockdown{Selector: c.Selector, Reason: c.Reason}
	x.state.scanKeys(func(name KeyName, k *Key) bool {
		if x.state.cluster.locks(c.Selector, k) {
			if keys, room = keys+1, room-len(name)-2; room > 0 {
				logged.Keys = append(logged.Keys, string(name))
			}
		}
		return true
	})
	if logged.More = room <= 0; c.Class == "" && !x.alone {
		x.command = must(EncodeCommand(logged))
	}
	others := c.others(x.state)
	switch {
	case keys == 0 && !x.alone:
		return refuse(CodeNotFound, "%s matches no key, so nothing was suspended; see conclave key list -o wide", clip(c.String()))
	case len(others) >= maxLockdowns:
		return refuse(CodeLimit, "there are %d lockdowns, which is the limit: suspend these keys with conclave bulk suspend", maxLockdowns)
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.cluster.Lockdowns = append(others, Lockdown{c.Selector, c.Reason, x.entry.Actor, x.state.now, x.index})
	x.emit(Event{Subject: clusterSubject, To: StateSuspended.String(), Reason: c.Reason, Detail: fmt.Sprintf("%s keys=%d", c.Selector, keys)})
	return nil
}

// replay starts the lockdown again, and holds the keys that it chose in the lost epoch but does not choose here.
func (c StartLockdown) replay(r *restore) Taken {
	taken := r.repeat(clusterSubject, c)
	missed := c.missed(r.state)
	if taken.Held != "" || len(missed) == 0 {
		return taken
	}
	const why = "the lockdown is in force, but it chose keys by a label or an owner that they may have got after the backup"
	for _, subject := range missed {
		r.hold(subject, why)
	}
	return Taken{Held: strings.Join(missed, ", "), Why: why}
}

func (s Selector) others(state *State) []Lockdown {
	return slices.DeleteFunc(slices.Clone(state.cluster.Lockdowns), func(l Lockdown) bool { return l.Selector == s })
}

// LiftLockdown ends one, and always needs approval.
type LiftLockdown struct {
	Selector `cbor:"1,keyasint,omitzero"`
	Reason   string `cbor:"2,keyasint,omitempty"`
}

func (c LiftLockdown) basis(s *State) any {
	return slices.DeleteFunc(slices.Clone(s.cluster.Lockdowns), func(l Lockdown) bool { return l.Selector != c.Selector })
}

func (c LiftLockdown) apply(x *execution) error {
	others := c.others(x.state)
	if len(others) == len(x.state.cluster.Lockdowns) {
		return refuse(CodeNotFound, "there is no lockdown %s; see conclave lockdown list", clip(c.Selector.String()))
	}
	if err := cmp.Or(ValidReason(c.Reason), x.demandIf(true, approveLift)); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil { // who hears that it is done finds the keys usable on every node
		return err
	}
	x.state.cluster.Lockdowns = others
	x.emit(Event{Subject: clusterSubject, From: StateSuspended.String(), Reason: c.Reason, Detail: c.Selector.String()})
	return nil
}

// keepLockdowns: to take a key out of a lockdown, by another class, label or owner, is to lift it for that key.
func (x *execution) keepLockdowns(was, is *Key) error {
	if x.state.cluster.leavesLockdown(was, is) {
		if x.alone {
			return refuse(CodeConflict, "key %s would leave a lockdown, and a restore repeats only what takes rights away", was.Name)
		}
		if left := x.lockdownsLeft(was, is); left != "" && x.probe != nil { // before any other cause, and also beside one
			x.probe.Why = strings.TrimSuffix("the key would leave a lockdown ("+left+"); "+x.probe.Why, "; ")
		}
		return x.need("the key would leave a lockdown", x.state.Approvals().Rule(approveLift))
	}
	return nil
}

// lockdownsLeft lists their selectors. It is empty if there are none, and below namedLockdownLevel.
func (x *execution) lockdownsLeft(was, is *Key) string {
	const shown = 3
	var left []string
	for _, l := range x.state.cluster.Lockdowns {
		if x.state.FeatureLevel() >= namedLockdownLevel && x.state.cluster.locks(l.Selector, was) && !x.state.cluster.locks(l.Selector, is) {
			left = append(left, clip(l.String()))
		}
	}
	if len(left) > shown {
		left = append(left[:shown], "…")
	}
	return strings.Join(left, ", ")
}

// leftDetail is the end of an event's detail for a change that takes a key out of lockdowns.
func (x *execution) leftDetail(was, is *Key) string {
	if left := x.lockdownsLeft(was, is); left != "" {
		return " left_lockdown=" + quote(left)
	}
	return ""
}
