package fsm

import (
	"cmp"
	"slices"
)

// beginLedger notes when the first entry about uses came.
func (x *execution) beginLedger() {
	if x.state.ledger.Since.IsZero() {
		x.state.ledger.Since = x.state.now
	}
}

// SetBudget limits the use of a key, or (the zero Limit) ends that. A limit that forbids what was allowed is a restriction: nodes lose
// what they have in reserve.
type SetBudget struct {
	Name  KeyName  `cbor:"1,keyasint,omitempty"`
	Limit UseLimit `cbor:"2,keyasint,omitzero"`
}

func (c SetBudget) key() KeyName { return c.Name }

// apply changes the limit. What nodes have in reserve of a limit that is no longer allowed becomes void by this entry; when its
// barrier is done no node can be spending it.
func (c SetBudget) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err == nil {
		err = k.changeable()
	}
	if err != nil {
		return err
	}
	if err := x.demand(k.Class, x.deed.Action); err != nil {
		return err
	}
	if err := c.Limit.Validate(); err != nil {
		return err
	}
	if err := k.checkOwnBudget(x, c.Limit); err != nil {
		return err
	}
	if class, _ := x.state.Classes().Get(k.Class); class.DecryptWithoutQuorum != 0 && !c.Limit.None() {
		return class.errWithoutQuorum()
	}
	old := x.state.Ledger().Limit(&k)
	u := x.usesOf(&k).withLimit(x, &k, c.Limit)
	limit := x.state.Ledger().limitIn(&k, c.Limit)
	if x.alone && !old.permits(limit) {
		return refuse(CodeConflict, "%s allows something that %s does not, and a restore repeats only what takes rights away", limit, old)
	}
	if limit.permits(old) {
		x.command = nil // it takes nothing away
	} else {
		u.Limited = u.Limited.voided(x.index)
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	if limit.None() {
		u.Limited = UseAccount{} // what was spent of no limit is not known
	}
	if !limit.reachedBy(u.Limited.Spent) {
		u.Presumed = Amount{} // the new limit was chosen with it, so a later release must not add to that
	}
	if u.Window = limit.window(x.state.now); !x.alone {
		u.LimitSet = x.state.now
	}
	x.beginLedger()
	x.state.setKey(k)
	u.put(x.state, k.ID)
	x.result.KeyID = k.ID
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), From: old.String(), To: limit.String(),
	})
	return nil
}

func (c SetBudget) replay(r *restore) Taken {
	k, ledger := r.livingKey(c.Name), r.state.Ledger()
	if k == nil || ledger.limitIn(k, c.Limit).permits(ledger.Limit(k)) {
		return Taken{}
	}
	return r.repeat(keySubject(k.Name), c)
}

// withLimit is u under another limit of the key's own. What the present window of the class's budget has seen goes with it.
func (u Use) withLimit(x *execution, k *Key, limit UseLimit) Use {
	had, has := !u.Limit.None(), !limit.None()
	u.Limit = limit
	switch {
	case x.state.Ledger().classLimit(k).None():
		u.Class = Spending{}
	case has && !had:
		u.Class = Spending{Window: u.Window, Spent: u.Limited.Spent, Presumed: u.Presumed}
	case had && !has:
		u.Window, u.Limited.Spent, u.Presumed, u.Class = u.Class.Window, u.Class.Spent, u.Class.Presumed, Spending{}
	}
	return u
}

// checkOwnBudget: what a class forces on its keys, one of them does not lift by itself.
func (k *Key) checkOwnBudget(x *execution, own UseLimit) error {
	c := x.state.Classes().Record(k.Class)
	if c == nil || own.within(c.Budget) {
		return nil
	}
	return c.errBudget(own)
}

// voidUses ends what nodes have in reserve of the limit of a key that moves to another class. The move is a restriction.
func (k *Key) voidUses(x *execution) {
	if x.state.Ledger().Record(k.ID) != nil {
		u := x.usesOf(k)
		u.Limited = u.Limited.voided(x.index)
		u.put(x.state, k.ID)
	}
}

func (a UseAccount) voided(index uint64) UseAccount {
	a.Blocks = slices.Clone(a.Blocks)
	for i := range a.Blocks {
		if a.Blocks[i].Void == 0 {
			a.Blocks[i].Void = index
		}
	}
	return a
}

// userOf finds the member whose present process speaks.
func (x *execution) userOf(id NodeID, boot string) (*Node, error) {
	n, member := x.state.nodes.Get(id)
	if !member {
		return nil, refuse(CodeNotFound, "there is no node %q", clip(string(id)))
	}
	if boot == "" || n.UnsealedBoot != boot {
		return nil, refuse(CodeConflict, "node %s was not unsealed in process %q, so that process holds no reservation", n.ID, clip(boot))
	}
	return n, nil
}

// usedKey finds the key, and the version if one is named.
func (x *execution) usedKey(id KeyID, v Version) (*Key, error) {
	name, found := x.state.names.Get(id)
	if !found {
		return nil, refuse(CodeNotFound, "no key has the id %q", clip(string(id)))
	}
	k := x.state.KeyRecord(name)
	if k.Destroyed() {
		return nil, refuse(CodeState, "key %s is %s", name, k.PrimaryVersion().State)
	}
	if _, has := k.Version(v); v != 0 && !has {
		return nil, refuse(CodeNotFound, "key %s has no version %d", name, v)
	}
	if v != 0 && !BoundsInvocations(k.Algorithm) {
		return nil, invalid("keys for %s have no built-in limit on encryptions", k.Algorithm)
	}
	return k, nil
}

// ReturnUse gives back what is left of blocks from which the node does not spend any more.
type ReturnUse struct {
	Node   NodeID      `cbor:"1,keyasint,omitempty"`
	Boot   string      `cbor:"2,keyasint,omitempty"`
	Blocks []UsedBlock `cbor:"3,keyasint,omitempty"`
}

func (c ReturnUse) by(s *State, from NodeID) bool { return c.Node == from && s.usesKeys(from) }

// apply closes blocks. What is not known any more was closed before.
func (c ReturnUse) apply(x *execution) error {
	n, err := x.userOf(c.Node, c.Boot)
	if err != nil {
		return err
	}
	if len(c.Blocks) > maxUseItems {
		return invalid("an entry may return at most %d blocks, not %d", maxUseItems, len(c.Blocks))
	}
	for _, b := range c.Blocks {
		if !b.Used.within(MaxUses) {
			return invalid("an amount of %d operations and %d bytes exceeds any usage limit", b.Used.Operations, b.Used.Bytes)
		}
	}
	x.beginLedger()
	for _, b := range c.Blocks {
		b.giveBack(x, n)
	}
	return nil
}

func (b UsedBlock) giveBack(x *execution, n *Node) {
	k, err := x.usedKey(b.Key, b.Version)
	if err != nil {
		return
	}
	u := x.state.Ledger().current(k)
	a := u.account(b.Version)
	i := a.find(n.ID, n.UnsealedBoot)
	switch {
	case i >= 0 && a.Blocks[i].Opened == b.Opened:
		a = a.settled(i, b.Used).closed(i)
	case i < 0 && b.Opened == 0 && b.Version != 0: // credit: what a repetition adds twice is little, and on the safe side
		a.Spent.Operations += min(b.Used.Operations, GCMCredit)
	default:
		return
	}
	after := x.state.Ledger().charged(k, u, b.Version, a)
	after.put(x.state, k.ID)
	x.noteSpent(k, u, after, b.By)
}

// RecordUse says that the node has used these versions lately.
type RecordUse struct {
	Node     NodeID        `cbor:"1,keyasint,omitempty"`
	Versions []UsedVersion `cbor:"2,keyasint,omitempty"`
}

func (c RecordUse) by(s *State, from NodeID) bool {
	return c.Node == from && (len(c.Versions) == 0 || s.usesKeys(from))
}

// apply notes when versions were used: never later than now, whatever a node's clock says. Without versions it only says that uses are recorded from now on.
func (c RecordUse) apply(x *execution) error {
	if _, member := x.state.nodes.Get(c.Node); !member {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	if len(c.Versions) > maxUseItems {
		return invalid("an entry may record the use of at most %d versions, not %d", maxUseItems, len(c.Versions))
	}
	for _, used := range c.Versions {
		if k, found := x.state.KeyByID(used.Key); found && !used.counts(k.Algorithm) {
			return invalid("a report of %d uses of key %s version %d is not valid: that is too many, or uses of keys for %s are not counted "+
				"this way", used.Operations, k.Name, used.Version, k.Algorithm)
		}
	}
	x.beginLedger()
	for _, used := range c.Versions {
		k, found := x.state.KeyByID(used.Key)
		if _, has := k.Version(used.Version); !found || !has || k.Destroyed() {
			continue
		}
		u := x.state.Ledger().current(&k)
		u.withVersion(used.Version, func(v *VersionUse) {
			v.LastUsed = max(v.LastUsed, min(used.At, x.state.now))
			v.Protected.Spent.Operations = min(v.Protected.Spent.Operations+used.Operations, MaxUses)
			if used.Asked {
				v.LastAsked = x.state.now
			}
			v.noteWritesAndRewraps(x.state, &k, used)
		}).put(x.state, k.ID)
		if validText("", string(used.By), maxActor) != nil { // a refusal would lose the evidence too
			used.By = ""
		}
		k.applyReport(x, used)
	}
	return nil
}

// apply ends what a node has in reserve.
func (c LapseUse) apply(x *execution) error {
	n, member := x.state.nodes.Get(c.Node)
	if !member {
		return refuse(CodeNotFound, "there is no node %q", clip(string(c.Node)))
	}
	if err := x.roomForBarrier(); err != nil {
		return err
	}
	x.restrict(nodeSubject(n.ID))
	x.beginLedger()
	lapses := slices.DeleteFunc(slices.Clone(x.state.ledger.Lapses), func(l useLapse) bool { return l.Node == n.ID })
	lapses = append(lapses, useLapse{Node: n.ID, Index: x.index})
	slices.SortFunc(lapses, func(a, b useLapse) int { return cmp.Compare(a.Node, b.Node) })
	x.state.ledger.Lapses = lapses
	x.emit(Event{Subject: nodeSubject(n.ID), Reason: "nobody hears from it"})
	return nil
}

// replay does nothing: no node of the restored cluster has reserved uses.
func (LapseUse) replay(*restore) Taken { return Taken{} }

// settleLapse notes when a lapse was in force everywhere.
func (b PendingBarrier) settleLapse(x *execution) {
	i := slices.IndexFunc(x.state.ledger.Lapses, func(l useLapse) bool { return l.Index == b.Index })
	if i < 0 {
		return
	}
	x.state.ledger.Lapses = slices.Clone(x.state.ledger.Lapses)
	x.state.ledger.Lapses[i].Done = x.state.now
}
