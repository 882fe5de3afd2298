package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// An epoch is the life of one raft group. When most of its nodes are lost, or all, another one begins, of one node, with what a survivor's disk or a backup has.

// BeginEpoch begins an epoch, by the word of as many custodians as the threshold. No log carries it: it is applied to a state that nobody serves
// (Machine.ApplyAlone), and the new group begins with a snapshot of what comes of it.
type BeginEpoch struct {
	Epoch uint32 `cbor:"1,keyasint,omitempty"`
	// Base is the index of the state with which it begins, Size and Root are its lifecycle log's.
	Base uint64   `cbor:"2,keyasint,omitempty"`
	Size uint64   `cbor:"3,keyasint,omitempty"`
	Root [32]byte `cbor:"4,keyasint,omitzero"`
	// Roster is the next one: the same custodians, and the one node that goes on. It carries their signatures, as every roster does.
	Roster Roster `cbor:"5,keyasint,omitzero"`
	// Complete: custodians say that nothing was revoked in the former epoch that this state, and what is applied again after it, does not have. Else keys are held.
	Complete bool `cbor:"6,keyasint,omitempty"`
	// Newcomer is the machine that begins if it is no member yet: it was restored from a backup, whose record of budgets is old.
	Newcomer *Node  `cbor:"7,keyasint,omitempty"`
	Reason   string `cbor:"8,keyasint,omitempty"`
	// Known is the time up to which it is known what the former epoch revoked after Base; zero: not beyond Base.
	Known Time `cbor:"10,keyasint,omitempty"`
	// Expires is the time up to which the epoch may begin: what custodians signed and nobody needed in the end is worth nothing later.
	Expires Time `cbor:"11,keyasint,omitempty"`
	// Files is the hash of the backup and of all that is applied again after it; zero: the node goes on with its own disk.
	Files [32]byte `cbor:"12,keyasint,omitzero"`
	// Signatures of custodians are over EpochMessage.
	Signatures []RosterSignature `cbor:"9,keyasint,omitempty"`
}

// Hold keeps keys from being used: what was revoked last may be missing in the state with which the epoch began.
type Hold struct {
	Index   uint64   `cbor:"1,keyasint,omitempty"` // at which the epoch began
	Since   Time     `cbor:"2,keyasint,omitempty"` // keys that are older are held
	Classes []string `cbor:"3,keyasint,omitempty"` // but for those of these classes,
	Labels  []Label  `cbor:"4,keyasint,omitempty"` // with one of these labels, or released by name (Key.ReleasedAt)
	Named   bool     `cbor:"5,keyasint,omitempty"` // only those are held that were held by name (Key.HeldAt)
	Lacking []string `cbor:"6,keyasint,omitempty"` // subjects of the classes that lack a restriction: a key that is moved there is held, too
}

// maxReleases bounds the classes and labels of a hold: every use of a key looks through them.
const maxReleases = 256

// EpochMessage is what custodians sign to begin an epoch, beside the next roster.
func EpochMessage(c BeginEpoch) []byte {
	complete, restored := uint32(0), uint32(0)
	if c.Complete {
		complete = 1
	}
	if c.Newcomer != nil {
		restored = 1
	}
	hash := RosterHash(c.Roster)
	return domain("epoch").text(c.Roster.ClusterID).uint32(c.Epoch).uint64(c.Base).uint64(c.Size).bytes(c.Root[:]).bytes(hash[:]).uint32(complete).uint32(restored).time(c.Known).time(c.Expires).text(c.Reason).bytes(c.Files[:])
}

func (c BeginEpoch) apply(x *execution) error {
	if !x.alone {
		return refuse(CodeDenied, "a new epoch starts on a stopped node, never in a running cluster: use conclave recover or conclave restore")
	}
	if err := c.check(x); err != nil {
		return err
	}
	x.state.now = x.state.now.Add(time.Millisecond) // so every key that is there is older than the epoch
	before, migrates := x.state.cluster.Epoch, x.state.migrates()
	pending := x.state.Barriers().Pending()
	x.restrict(clusterSubject)
	x.emit(Event{
		Subject: clusterSubject, SubjectID: x.state.cluster.ID, From: fmt.Sprint(before), To: fmt.Sprint(c.Epoch), Reason: c.Reason,
		Detail: fmt.Sprintf("node=%s base=%d leaves=%d complete=%t restored=%t", c.Roster.Nodes[0].ID, c.Base, c.Size, c.Complete, c.Newcomer != nil),
	})
	if migrates {
		x.recordMigration()
	}
	for _, b := range pending {
		b.settle(x, nil) // no node runs that could act against it
	}
	c.endWhatWasOpen(x)
	c.keepOneNode(x)
	c.Roster.activate(x)
	x.state.cluster.Epoch, x.state.cluster.Begun = c.Epoch, &c
	if migrates { // no entry is lost, so dates and usage limits stay as they are
		return nil
	}
	c.destroyNothing(x)
	x.restartWaitingPeriods()
	if !c.Complete { // else what an earlier epoch held stays held: custodians speak of the last one
		x.state.cluster.Hold = &Hold{Index: x.index, Since: x.state.now}
		x.dismissAdministrators(newEpoch)
		x.withdrawAllSignOffs()
	}
	if !c.Complete || c.Newcomer != nil {
		c.endNothing(x)
		x.endRetirements("", "a new epoch began, and a lost entry may have cancelled it")
		x.state.cluster.Unaccounted = x.state.now
		x.state.ledger.Since = x.state.now // nobody may read "unused" of a key that was used in what is lost
	}
	return nil
}

// replay is for an epoch that began incomplete: all keys are held again, and the administrators dismissed.
func (BeginEpoch) replay(r *restore) Taken {
	r.cannot("the lost epoch had not heard of everything either when it began")
	taken := r.finish(clusterSubject)
	r.dismissAdministrators(newEpoch)
	return taken
}

func (c BeginEpoch) check(x *execution) error {
	current, ok := x.state.Roster()
	if !ok {
		return refuse(CodeCeremony, "there is no master key, so there are no keys to recover: initialise a new cluster (conclave init)")
	}
	if strings.TrimSpace(c.Reason) == "" {
		return invalid("a new epoch needs a reason, which is recorded in the lifecycle log (--reason)")
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	if tree := x.state.Tree(); c.Size != tree.Size || c.Root != tree.Root || c.Base >= x.index {
		return refuse(CodeConflict, "the custodians signed for a different state: create the request again")
	}
	if c.Expires.Before(x.state.now) {
		return refuse(CodeConflict, "the custodians' signatures expired at %s, and much may have changed since: create the request again",
			c.Expires)
	}
	if c.Epoch <= x.state.cluster.Epoch {
		return refuse(CodeConflict, "epoch %d does not follow epoch %d", c.Epoch, x.state.cluster.Epoch)
	}
	if err := c.checkRoster(x, current); err != nil {
		return err
	}
	return c.VerifySignatures(current)
}

func (c BeginEpoch) checkRoster(x *execution, current Roster) error {
	if err := verifyLink(c.Roster, current, false, int(current.Threshold)); err != nil {
		return refuse(CodeDenied, "the next roster: %v", err)
	}
	if !c.Roster.sameShares(current) || c.Roster.Restart != current.Restart || len(c.Roster.Nodes) != 1 {
		return invalid("a new epoch must start with the same custodians and one node; other nodes join later")
	}
	if len(x.state.rosters) >= MaxRosters {
		return refuse(CodeLimit, "the roster chain has %d rosters, which is the limit", MaxRosters)
	}
	if c.Newcomer == nil {
		if !slices.ContainsFunc(x.state.Staying(), c.Roster.Nodes[0].Equal) { // a witness can be all that is left
			return refuse(CodeConflict, "the roster's node %s is not a member with those keys, or is being removed: read the nodes again",
				c.Roster.Nodes[0].ID)
		}
		return nil
	}
	if c.Newcomer.Witness {
		return invalid("a cluster cannot start from a witness, because a witness uses no keys")
	}
	if !c.Newcomer.RosterNode().Equal(c.Roster.Nodes[0]) {
		return invalid("the node is not the one in the next roster")
	}
	if err := validNode(*c.Newcomer); err != nil {
		return err
	}
	return c.Newcomer.canServeAll(x)
}

// VerifySignatures tells whether as many custodians of the roster before have signed the beginning as that one demands.
func (c BeginEpoch) VerifySignatures(current Roster) error {
	message, seen := EpochMessage(c), map[CustodianName]bool{}
	for _, s := range c.Signatures {
		if err := checkSignature(current, s.Custodian, message, s.Signature); err != nil {
			return err
		}
		seen[s.Custodian] = true
	}
	if len(seen) < int(current.Threshold) {
		return refuse(CodeDenied, "%d custodians have signed, and %d are needed", len(seen), current.Threshold)
	}
	return nil
}

// endWhatWasOpen: ceremonies and join tokens were of nodes and processes that are no more.
func (c BeginEpoch) endWhatWasOpen(x *execution) {
	for _, open := range x.state.ceremonies {
		if open.open() {
			open.abort(x, "a new epoch began")
		}
	}
	x.result.Ceremony = ""
	for _, r := range x.state.Approvals().Requests() {
		if r.Open(x.state.now) { // it may have been executed or rejected in what is lost
			r.end(x, RequestOutdated, "a new epoch began")
		}
	}
	for _, t := range x.state.tokens.Values() {
		x.state.deleteToken(t.ID)
	}
}

// keepOneNode: whoever else was a member is none any more, and is known by its key if it comes back. A destruction that waited for it names it as an exception.
func (c BeginEpoch) keepOneNode(x *execution) {
	stays := c.Roster.Nodes[0]
	for _, n := range x.state.nodes.Values() {
		if c.Newcomer == nil && n.ID == stays.ID {
			kept := *n
			kept.UnsealedBoot, kept.UnsealedAt, kept.Generation, kept.DrainedAt, kept.Witness = "", 0, 0, 0, false // who is left serves
			x.state.nodes.Set(kept.ID, &kept)
		}
	}
	for _, n := range x.state.nodes.Values() {
		if c.Newcomer != nil || n.ID != stays.ID {
			n.forget(x)
			former := x.state.cluster.Former
			former[len(former)-1].Addr = n.ClusterAddr
			x.emit(Event{Action: "node.removed", Subject: nodeSubject(n.ID), Reason: c.Reason})
			x.settleDestructions(n.ID)
			x.settleRotation(n.ID)
		}
	}
	x.state.drained = 0
	if c.Newcomer != nil {
		c.Newcomer.add(x, "")
		x.state.cluster.GossipKnown, x.state.cluster.GossipSince = 0, x.index
		return
	}
	x.state.cluster.GossipKnown = x.index
}

// destroyNothing takes the date from every destruction that was ordered before the epoch.
func (c BeginEpoch) destroyNothing(x *execution) {
	var ordered []*Key
	x.state.scanKeys(func(_ KeyName, k *Key) bool {
		if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.State == StateDestroyScheduled }) {
			ordered = append(ordered, x.state.KeyRecord(k.Name))
		}
		return true
	})
	for _, k := range ordered {
		k.awaitOrder(x)
	}
}

// endNothing holds the keys whose end has come since the state was saved. Somebody may have put it off, and a wallet that was deactivated never signs again.
func (c BeginEpoch) endNothing(x *execution) {
	var ending []Key
	x.state.scanKeys(func(_ KeyName, k *Key) bool {
		if end := x.state.Schedule().finalEnd(k); !end.IsZero() && !end.After(x.state.now) {
			ending = append(ending, *x.state.KeyRecord(k.Name))
		}
		return true
	})
	for _, k := range ending {
		x.emit(Event{
			Action: "key.hold", Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: k.Primary,
			Reason: "its end has passed, and somebody may have put it off: do that again, or it ends when it is released",
		})
		k.HeldAt, k.ReleasedAt, k.Revision = x.index, 0, x.index
		x.state.setKey(k)
		x.state.cluster.Hold = cmp.Or(x.state.cluster.Hold, &Hold{Index: x.index, Since: x.state.now, Named: true})
	}
}

// awaitOrder: a destruction cannot be undone, and somebody may have cancelled it in an entry that is lost. So it has no date any more, until an administrator orders it again;
// the key cannot be used meanwhile.
func (k *Key) awaitOrder(x *execution) {
	next, waits := *k, false
	next.Versions = slices.Clone(k.Versions)
	for i := range next.Versions {
		v := &next.Versions[i]
		date := v.DestroyAt
		if !v.interruptWait() {
			continue
		}
		x.emit(Event{
			Action: "key.hold", Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version,
			Detail: "destroy_at=" + stamp(date),
			Reason: "whether somebody has cancelled its destruction is not known: order it again, or cancel it",
		})
		waits = true
	}
	if waits {
		next.Revision = x.index
		x.state.setKey(next)
	}
}

const newEpoch = "a new epoch began, and whom the former one had dismissed last is not known"

// dismissAdministrators revokes their certificates. Custodians appoint one, sealed or not (StartAppointment).
func (x *execution) dismissAdministrators(why string) {
	var dismissed []Certificate
	for _, c := range x.state.certificates.Values() {
		if c.Role == RoleAdministrator && c.RevokedAt == 0 {
			dismissed = append(dismissed, *c)
		}
	}
	x.revoke(dismissed, why)
}

// Holds reports whether a key may not be used: it was held by name, or it is older than the epoch, and nobody has released it. People cannot revoke the cluster's own keys,
// so those go on.
func (h *Hold) Holds(k *Key) bool {
	if h == nil || k.Name.Own() {
		return false
	}
	return k.heldByName() || !h.Named && k.CreatedAt.Before(h.Since) && k.ReleasedAt <= h.Index && !slices.Contains(h.Classes, k.Class) &&
		!slices.ContainsFunc(k.Labels, func(l Label) bool { return slices.Contains(h.Labels, l) })
}

// heldByName: a restriction of this key is known to be missing. Only a release by its name ends that.
func (k *Key) heldByName() bool { return k.HeldAt > k.ReleasedAt && !k.Name.Own() }

// firstHeldByName is the name of such a key; empty: there is none.
func (s *State) firstHeldByName() (name KeyName) {
	s.scanKeys(func(_ KeyName, k *Key) bool {
		if k.heldByName() {
			name = k.Name
		}
		return name == ""
	})
	return name
}

// ReleaseKeys ends a hold: of one key, of a class, of what has a label, or of everything.
type ReleaseKeys struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Class  string  `cbor:"2,keyasint,omitempty"`
	Label  Label   `cbor:"3,keyasint,omitzero"`
	All    bool    `cbor:"4,keyasint,omitempty"`
	Reason string  `cbor:"5,keyasint,omitempty"`
	// Limits releases the usage limits of those keys instead: see Ledger.Unaccounted.
	Limits bool `cbor:"6,keyasint,omitempty" level:"3"`
}

func (c ReleaseKeys) key() KeyName { return c.Name }

// concerns: as with a lockdown, a deny counts if it is about any key that the release could reach.
func (c ReleaseKeys) concerns(s *State, r *Resource) {
	if c.Name != "" {
		return
	}
	if r.Scopes = []Scope{Everything}; c.Class != "" {
		Selector{Class: c.Class, Label: c.Label}.concerns(s, r)
	}
}

// basis is the hash of the held keys that a class or a label chooses: another key can be given either.
func (c ReleaseKeys) basis(s *State) any {
	sum, chosen := sha256.New(), Selector{Class: c.Class, Label: c.Label}
	if chosen != (Selector{}) {
		s.scanKeys(func(_ KeyName, k *Key) bool {
			if chosen.Chooses(k) && (!c.Limits && s.cluster.Hold.Holds(k) || c.Limits && s.Ledger().Unaccounted(k)) {
				sum.Write([]byte(k.ID))
			}
			return true
		})
	}
	return sum.Sum(nil)
}

// keep: to give a held key a class or a label that is released is to release it, and needs that approval.
func (h *Hold) keep(x *execution, was, is *Key) error {
	switch {
	case !h.Holds(was) || h.Holds(is):
		return nil
	case x.unwatched():
		return errNoAdministrator
	}
	return x.need("the key would be released", x.state.Approvals().Rule(DeedOf(ReleaseKeys{}).Approval))
}

// unwatched reports whether somebody acts by a grant while there is no administrator. He may have been dismissed in the entries that were lost.
func (x *execution) unwatched() bool {
	return x.entry.Actor.Role() != RoleAdministrator && x.state.AdministratorsUntil(x.state.now).IsZero()
}

var errNoAdministrator = refuse(CodeConflict, "keys cannot be released until custodians have appointed an administrator: "+
	"conclave ceremony appoint")

func (c ReleaseKeys) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	if c.Limits {
		return c.releaseLimits(x)
	}
	if err := x.demandIf(true, x.deed.Approval); err != nil {
		return err
	}
	if c.Name != "" {
		return c.releaseKey(x)
	}
	if err := x.roomForBarrier(); err != nil {
		return err
	}
	next := *x.state.cluster.Hold
	subject, detail := clusterSubject, ""
	switch {
	case c.Class != "":
		next.Classes, subject = append(slices.Clip(next.Classes), c.Class), classSubject(c.Class)
	case c.Label != Label{}:
		next.Labels, detail = append(slices.Clip(next.Labels), c.Label), "label="+c.Label.Name+"="+c.Label.Value
	default:
		next = Hold{Index: next.Index, Since: next.Since, Named: true}
	}
	if x.state.cluster.Hold = &next; c.All && x.state.firstHeldByName() == "" {
		x.state.cluster.Hold = nil
	}
	x.restrict(subject) // who hears that it is done finds the keys usable on every node
	x.emit(Event{Subject: subject, From: "held", To: "released", Reason: c.Reason, Detail: detail})
	return nil
}

func (c ReleaseKeys) check(x *execution) error {
	named := 0
	for _, given := range []bool{c.Name != "", c.Class != "", c.Label != Label{}, c.All} {
		if given {
			named++
		}
	}
	h := x.state.cluster.Hold
	switch {
	case named != 1:
		return invalid("a release must select one key, a class, a label or all keys")
	case h == nil && !c.Limits:
		return refuse(CodeConflict, "no key is held: there is nothing to release")
	case x.unwatched():
		return errNoAdministrator
	case c.Limits: // the rest is about the hold of keys
	case h.Named && c.Name == "" && x.state.firstHeldByName() != "":
		return refuse(CodeConflict, "the only held keys are those whose restrictions could not be replayed, such as %s: "+
			"repeat the restrictions in the log (conclave log list --action key.hold), then release each key by name", x.state.firstHeldByName())
	case slices.Contains(h.Classes, c.Class) || slices.Contains(h.Labels, c.Label):
		return refuse(CodeConflict, "these keys are already released")
	case c.Name == "" && !c.All && len(h.Classes)+len(h.Labels) >= maxReleases:
		return refuse(CodeLimit, "%d classes and labels have been released individually, which is the limit: release single keys, or all keys",
			maxReleases)
	}
	if c.Class != "" {
		if _, err := x.state.Classes().known(c.Class); err != nil {
			return err
		}
	}
	if (c.Label != Label{}) {
		if err := cmp.Or(ValidLabel(c.Label), x.checkUsersLevel(c.Label)); err != nil {
			return err
		}
	}
	return ValidReason(c.Reason)
}

func (c ReleaseKeys) releaseKey(x *execution) error {
	k, err := x.findKey(c.Name)
	if err == nil {
		err = k.changeable()
	}
	if err != nil {
		return err
	}
	if !x.state.cluster.Hold.Holds(&k) {
		return refuse(CodeConflict, "key %s is not held", k.Name)
	}
	if err := k.openBarrier(x); err != nil {
		return err
	}
	k.ReleasedAt = x.index
	x.state.setKey(k)
	x.result.KeyID = k.ID
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), From: "held", To: "released", Reason: c.Reason})
	return nil
}
