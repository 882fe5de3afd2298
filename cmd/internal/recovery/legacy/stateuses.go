package legacy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// The old release's accounting of uses. A node reserves a block of a limit, and later reports what it spent of it. These entries write
// no events, so the amounts follow only from the rules. The rules are those of release f15aee9, and must not follow changes in fsm.

// The bound of AES-GCM that blocks of a version are reserved from, and what a process may encrypt before its first block.
const (
	gcmLimit  = 1<<32 - 1<<28
	gcmCredit = 1 << 10
)

// lapse says that the blocks which a node opened before an index ended there.
type lapse struct {
	node  fsm.NodeID
	index uint64
	done  fsm.Time // when that was in force on every node; zero: not yet
}

// report is what a node's process says about a block, or about its uses of a version.
type report struct {
	key     fsm.KeyID
	version fsm.Version // 0: the block is of the key's limit
	opened  uint64
	used    fsm.Amount
}

// reservation is a report that asks for more.
type reservation struct {
	report
	seq                 uint64
	final               bool
	need, waiting, want fsm.Amount
}

// account applies an entry if it is about uses.
func (s *State) account(e entry) error {
	var id fsm.NodeID
	var boot string
	var r reservation
	var reports []report
	var payload fields
	switch e.kind {
	case typeReserveUse:
		payload = fields{
			1: text(&id), 2: text(&boot), 3: text(&r.key), 4: number(&r.version), 5: number(&r.seq), 6: number(&r.opened),
			7: amountMessage(&r.used), 8: flag(&r.final), 9: amountMessage(&r.need), 10: amountMessage(&r.waiting), 11: amountMessage(&r.want),
		}
	case typeReturnUse:
		payload = fields{1: text(&id), 2: text(&boot), 3: repeated(&reports, func(r *report) field {
			return message(fields{1: text(&r.key), 2: number(&r.version), 3: number(&r.opened), 4: amountMessage(&r.used)})
		})}
	case typeRecordUse:
		payload = fields{1: text(&id), 2: repeated(&reports, func(r *report) field {
			return message(fields{1: text(&r.key), 2: number(&r.version), 3: number(&r.used.Operations)})
		})}
	default:
		return nil
	}
	if err := payload.decode(e.payload); err != nil {
		return err
	}
	n := s.nodes[id]
	switch {
	case n == nil || e.kind != typeRecordUse && (boot == "" || boot != n.UnsealedBoot): // refused: an earlier process speaks
	case !s.valid(e, r, reports):
	case e.kind == typeReserveUse:
		s.reserve(n, r, e.index)
	default:
		s.usesSince = cmp.Or(s.usesSince, s.now)
		for _, r := range reports {
			if e.kind == typeReturnUse {
				s.returnBlock(n, r)
			} else {
				s.recordUse(r)
			}
		}
	}
	return nil
}

// valid reports whether the old state machine accepted the numbers in an entry.
func (s *State) valid(e entry, r reservation, reports []report) bool {
	const maxReports = 4096
	amounts := []fsm.Amount{r.used, r.need, r.waiting, r.want}
	for _, r := range reports {
		if k := s.keys[r.key]; e.kind == typeRecordUse && r.used.Operations > 0 && k != nil && countsByBlocks(k) {
			return false
		}
		amounts = append(amounts, r.used)
	}
	tooLarge := func(a fsm.Amount) bool { return max(a.Operations, a.Bytes) > fsm.MaxUses }
	return len(reports) <= maxReports && !slices.ContainsFunc(amounts, tooLarge)
}

// countsByBlocks reports whether each version of a key has the bound of AES-GCM.
func countsByBlocks(k *fsm.Key) bool { return strings.HasSuffix(k.Algorithm, "-gcm") }

// limitedKey finds the key that a block is of; nil if it can have no such block.
func (s *State) limitedKey(r report) *fsm.Key {
	k := s.keys[r.key]
	if k == nil || r.version != 0 && (int(r.version) > len(k.Versions) || !countsByBlocks(k)) {
		return nil
	}
	return k
}

// limitOf completes a key's own limit by its class, which has one for keys without, and may demand exact counting of all.
func (s *State) limitOf(k *fsm.Key, own fsm.UseLimit) fsm.UseLimit {
	c := s.classes[k.Class]
	if c == nil {
		return own
	}
	if own.None() {
		own = fsm.UseLimit{Amount: fsm.Amount{Operations: c.Budget.Operations, Bytes: c.Budget.Bytes}, Per: c.Budget.Period}
	}
	own.Exact = !own.None() && (own.Exact || c.Exact)
	return own
}

// classLimit is the limit of a key's class, if that is counted beside the key's own.
func (s *State) classLimit(k *fsm.Key, u *fsm.Use) (limit fsm.UseLimit, counted bool) {
	limit = s.limitOf(k, fsm.UseLimit{})
	return limit, !limit.None() && !u.Limit.None()
}

// window is the beginning of a limit's present period; zero for a limit without one.
func (s *State) window(l fsm.UseLimit) fsm.Time {
	if period := fsm.Time(l.Per.Milliseconds()); period > 0 {
		return s.now - s.now%period
	}
	return 0
}

// currentUse returns a copy of a key's record, moved to the present period. In a new period, the rest of a block that nobody can
// report on any more counts as spent, unless the block had ended before the period began.
func (s *State) currentUse(k *fsm.Key) *fsm.Use {
	u := &fsm.Use{Key: k.ID}
	if kept := s.uses[k.ID]; kept != nil {
		*u = *kept
		u.Limited.Blocks, u.Versions = slices.Clone(u.Limited.Blocks), slices.Clone(u.Versions)
		for i := range u.Versions {
			u.Versions[i].Protected.Blocks = slices.Clone(u.Versions[i].Protected.Blocks)
		}
	}
	if class, counted := s.classLimit(k, u); counted && s.window(class) > u.Class.Window {
		u.Class = fsm.Spending{Window: s.window(class)}
	}
	if start := s.window(s.limitOf(k, u.Limit)); start > u.Window {
		u.Window, u.Limited.Spent = start, fsm.Amount{}
		u.Limited.Blocks = slices.DeleteFunc(u.Limited.Blocks, func(b fsm.UseBlock) bool {
			n, ended := s.nodes[b.Node], s.ended(b)
			if n != nil && n.UnsealedBoot == b.Boot && (ended == 0 || s.pending[ended]) {
				return false
			}
			if l := s.lapses[b.Node]; l == nil || b.Opened >= l.index || l.done == 0 || l.done >= start {
				s.spend(k, u, 0, b.Left())
			}
			return true
		})
	}
	return u
}

// ended is the index of the restriction that ended a block; 0 if none did.
func (s *State) ended(b fsm.UseBlock) uint64 {
	if l := s.lapses[b.Node]; b.Void == 0 && l != nil && b.Opened < l.index {
		return l.index
	}
	return b.Void
}

func versionUse(u *fsm.Use, v fsm.Version) *fsm.VersionUse {
	i, found := slices.BinarySearchFunc(u.Versions, v, func(have fsm.VersionUse, v fsm.Version) int { return cmp.Compare(have.Version, v) })
	if !found {
		u.Versions = slices.Insert(u.Versions, i, fsm.VersionUse{Version: v})
	}
	return &u.Versions[i]
}

// accountOf is the account of a version's bound, or (0) of the key's limit.
func accountOf(u *fsm.Use, v fsm.Version) *fsm.UseAccount {
	if v == 0 {
		return &u.Limited
	}
	return &versionUse(u, v).Protected
}

func (s *State) spend(k *fsm.Key, u *fsm.Use, v fsm.Version, amount fsm.Amount) {
	a := accountOf(u, v)
	a.Spent = plus(a.Spent, amount)
	if _, counted := s.classLimit(k, u); counted && v == 0 {
		u.Class.Spent = plus(u.Class.Spent, amount)
	}
}

// settle takes over what a process has spent of a block in all.
func (s *State) settle(k *fsm.Key, u *fsm.Use, r report, b *fsm.UseBlock) {
	more := minus(r.used, b.Settled)
	s.spend(k, u, r.version, more)
	b.Settled = plus(b.Settled, more)
	b.Reserved = plus(b.Reserved, minus(b.Settled, b.Reserved))
}

// keep stores a key's record after a report.
func (s *State) keep(u *fsm.Use, r report) {
	if r.version != 0 && r.used != (fsm.Amount{}) {
		versionUse(u, r.version).LastUsed = s.now
	}
	s.uses[u.Key], s.usesSince = u, cmp.Or(s.usesSince, s.now)
}

func blockOf(a *fsm.UseAccount, n *fsm.Node) int {
	return slices.IndexFunc(a.Blocks, func(b fsm.UseBlock) bool { return b.Node == n.ID && b.Boot == n.UnsealedBoot })
}

func (s *State) reserve(n *fsm.Node, r reservation, index uint64) {
	k := s.limitedKey(r.report)
	if k == nil {
		return
	}
	u := s.currentUse(k)
	if r.version == 0 && s.limitOf(k, u.Limit).None() {
		return
	}
	a := accountOf(u, r.version)
	a.Blocks = slices.DeleteFunc(a.Blocks, func(b fsm.UseBlock) bool {
		earlier := b.Node == n.ID && b.Boot != n.UnsealedBoot
		if earlier {
			s.spend(k, u, r.version, b.Left())
		}
		return earlier
	})
	i := blockOf(a, n)
	if i >= 0 {
		b, class := &a.Blocks[i], s.classes[k.Class]
		repeat := b.Seq >= r.seq
		if !repeat && b.Opened == r.opened {
			s.settle(k, u, r.report, b)
		}
		switch {
		case !repeat && b.Opened == r.opened && r.final:
			a.Blocks, i = slices.Delete(a.Blocks, i, i+1), -1
		case repeat || s.ended(*b) != 0 || r.version == 0 && class != nil && class.Revision > b.Opened:
			s.keep(u, r.report)
			return
		}
	}
	if i < 0 {
		a.Blocks, i = append(a.Blocks, fsm.UseBlock{Node: n.ID, Boot: n.UnsealedBoot, Opened: index}), len(a.Blocks)
	}
	b := &a.Blocks[i]
	if more, granted := s.grant(k, u, r, b.Left()); granted { // else the entry was refused, and left no trace
		b.Reserved, b.Seq = plus(b.Reserved, more), r.seq
		s.keep(u, r.report)
	}
}

// grant is what all limits allow a process beside what it holds.
func (s *State) grant(k *fsm.Key, u *fsm.Use, r reservation, holds fsm.Amount) (more fsm.Amount, granted bool) {
	a := accountOf(u, r.version)
	held := fsm.UseAccount{Blocks: a.Blocks}.Total()
	within := func(l fsm.UseLimit, spent fsm.Amount) (got fsm.Amount, fits bool) {
		one := func(of func(fsm.Amount) uint64) (uint64, bool) {
			if of(l.Amount) == 0 {
				return 0, true
			}
			remains, aim := of(minus(l.Amount, plus(spent, held))), max(of(r.need), of(r.waiting))
			if !l.Exact { // all nodes together reserve at most a quarter of what remains
				aim = max(aim, min(of(r.want), (remains+of(holds))/uint64(4*len(s.nodes))))
			}
			return min(aim-min(aim, of(holds)), remains), of(r.need) <= of(holds)+remains
		}
		operations, operationsFit := one(func(a fsm.Amount) uint64 { return a.Operations })
		bytes, bytesFit := one(func(a fsm.Amount) uint64 { return a.Bytes })
		return fsm.Amount{Operations: operations, Bytes: bytes}, operationsFit && bytesFit
	}
	limit := s.limitOf(k, u.Limit)
	if r.version != 0 {
		limit = fsm.UseLimit{Amount: fsm.Amount{Operations: gcmLimit}}
	}
	more, granted = within(limit, a.Spent)
	if class, counted := s.classLimit(k, u); counted && r.version == 0 {
		most, fits := within(class, u.Class.Spent)
		if class.Operations != 0 {
			more.Operations = min(more.Operations, most.Operations)
		}
		if class.Bytes != 0 {
			more.Bytes = min(more.Bytes, most.Bytes)
		}
		granted = granted && fits
	}
	return more, granted && (more != fsm.Amount{} || r.need != fsm.Amount{})
}

func (s *State) returnBlock(n *fsm.Node, r report) {
	k := s.limitedKey(r)
	if k == nil {
		return
	}
	u := s.currentUse(k)
	a := accountOf(u, r.version)
	switch i := blockOf(a, n); {
	case i >= 0 && a.Blocks[i].Opened == r.opened:
		s.settle(k, u, r, &a.Blocks[i])
		a.Blocks = slices.Delete(a.Blocks, i, i+1)
	case i < 0 && r.opened == 0 && r.version != 0:
		a.Spent.Operations += min(r.used.Operations, gcmCredit)
	default:
		return
	}
	s.keep(u, r)
}

func (s *State) recordUse(r report) {
	k := s.keys[r.key]
	if k == nil || r.version == 0 || int(r.version) > len(k.Versions) {
		return
	}
	u := s.currentUse(k)
	v := versionUse(u, r.version)
	v.LastUsed, v.Protected.Spent.Operations = s.now, min(v.Protected.Spent.Operations+r.used.Operations, fsm.MaxUses)
	s.uses[k.ID] = u
}

// setLimit gives a key another limit of its own. What the present period of its class's limit has seen stays counted.
func (s *State) setLimit(e entry, k *fsm.Key) error {
	var own fsm.UseLimit
	if err := (fields{2: limitMessage(&own)}).decode(e.payload); err != nil {
		return err
	}
	u := s.currentUse(k)
	was, is := s.limitOf(k, u.Limit), s.limitOf(k, own)
	switch had, has := !u.Limit.None(), !own.None(); {
	case s.limitOf(k, fsm.UseLimit{}).None():
		u.Class = fsm.Spending{}
	case has && !had:
		u.Class = fsm.Spending{Window: u.Window, Spent: u.Limited.Spent}
	case had && !has:
		u.Limited.Spent, u.Class = u.Class.Spent, fsm.Spending{}
	}
	if !permits(is, was) {
		s.void(u, e.index)
	}
	if is.None() {
		u.Limited = fsm.UseAccount{}
	}
	u.Limit, u.Window = own, s.window(is)
	s.keep(u, report{})
	return nil
}

// permits reports whether a limit allows every use that another one allows.
func permits(l, other fsm.UseLimit) bool {
	wider := func(limit, than uint64) bool { return limit == 0 || than != 0 && limit >= than }
	return l.None() || !other.None() && l.Per == other.Per && (other.Exact || !l.Exact) &&
		wider(l.Operations, other.Operations) && wider(l.Bytes, other.Bytes)
}

// voidBlocks ends the blocks of a key that moves to another class.
func (s *State) voidBlocks(k *fsm.Key, index uint64) {
	if s.uses[k.ID] != nil {
		s.uses[k.ID] = s.currentUse(k)
		s.void(s.uses[k.ID], index)
	}
}

func (s *State) void(u *fsm.Use, index uint64) {
	s.pending[index] = true
	for i := range u.Limited.Blocks {
		u.Limited.Blocks[i].Void = cmp.Or(u.Limited.Blocks[i].Void, index)
	}
}

func (s *State) lapse(node fsm.NodeID, index uint64) {
	s.lapses[node], s.pending[index], s.usesSince = &lapse{node: node, index: index}, true, cmp.Or(s.usesSince, s.now)
}

// finalUse is a key's record once no old node can report any more: the rest of each block counts as spent, as after a restart.
func (s *State) finalUse(k *fsm.Key) fsm.Use {
	u := s.currentUse(k)
	versions := []fsm.Version{0}
	for _, v := range u.Versions {
		versions = append(versions, v.Version)
	}
	for _, v := range versions {
		a := accountOf(u, v)
		s.spend(k, u, v, fsm.UseAccount{Blocks: a.Blocks}.Total())
		a.Blocks = nil
	}
	return *u
}

func plus(a, b fsm.Amount) fsm.Amount {
	return fsm.Amount{Operations: a.Operations + b.Operations, Bytes: a.Bytes + b.Bytes}
}

// minus is never below zero.
func minus(a, b fsm.Amount) fsm.Amount {
	return fsm.Amount{Operations: a.Operations - min(a.Operations, b.Operations), Bytes: a.Bytes - min(a.Bytes, b.Bytes)}
}
