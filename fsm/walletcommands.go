package fsm

import (
	"cmp"
	"fmt"
)

// SetWalletRules replaces a wallet's rules. The wallet's past spending still counts against the new limits.
type SetWalletRules struct {
	Name   KeyName     `cbor:"1,keyasint,omitempty"`
	Rules  WalletRules `cbor:"2,keyasint,omitzero"`
	Reason string      `cbor:"3,keyasint,omitempty"`

	// Address is the first address of the multisig descriptor in Rules, as derived by the node that proposes the command.
	Address string `cbor:"100,keyasint,omitempty" level:"3"`
}

func (c SetWalletRules) key() KeyName { return c.Name }

// basis returns what an approval of this command depends on: the revisions of the wallet's current rules, and of the allow lists that the
// new rules add. The approval no longer counts if any of them changes. Otherwise it could undo a later tightening of the rules, or cover
// addresses that were added to a list after the approvers saw it.
func (c SetWalletRules) basis(s *State) any {
	w := s.Wallets().Of(c.Name)
	all := []uint64{w.Revision}
	for _, l := range s.AddressLists().newlyNamedLists(&c.Rules, &w.Rules) {
		if !l.Kind.Deny {
			all = append(all, l.Created, l.Changed)
		}
	}
	if len(all) == 1 {
		return w.Revision
	}
	return all
}

func (c SetWalletRules) apply(x *execution) error {
	ws := x.state.Wallets()
	key, was, err := ws.find(c.Name)
	if err != nil {
		return err
	}
	lists := x.state.AddressLists()
	if err := cmp.Or(c.Rules.check(was.Account, x.state.destinationValidator()), ValidReason(c.Reason),
		lists.checkNamedLists(&c.Rules, was.Account)); err != nil {
		return err
	}
	if err := c.checkDescriptor(was); err != nil {
		return err
	}
	if c.Rules.Approvers != was.Rules.Approvers {
		if err := ws.approvalRule(c.Rules.Approvers).attainable(x); err != nil {
			return err
		}
	}
	// Mark the check for approvals as done, because rules that are only tighter need no approval.
	x.asked = true
	change := "tighter"
	if why := c.Rules.WhyLooser(&was.Rules, was.Account.Chain); why != "" {
		change = "approved"
		for _, l := range lists.newlyNamedLists(&c.Rules, &was.Rules) {
			why += fmt.Sprintf("; the list %s has %d addresses", l.Name, l.Count)
		}
		if err := cmp.Or(x.need(why, ws.approvalRule(was.Rules.Approvers)), x.demand(key.Class, x.deed.Action)); err != nil {
			return err
		}
	}
	k := *key
	if err := k.openBarrier(x); err != nil {
		return err
	}
	x.state.setKey(k)
	next := *was
	next.Rules, next.Revision = c.Rules, x.index
	if c.Rules.Rescue != was.Rules.Rescue || c.Rules.Approvers != was.Rules.Approvers {
		next.Rescue = nil
	}
	if x.state.FeatureLevel() >= WayOutLevel && c.Rules.Addresses < was.Rules.Addresses {
		next.Widest = max(was.Widest, was.Rules.Addresses)
	}
	change += c.applyDescriptor(x, was, &next)
	x.state.replaceWalletRules(was, &next)
	x.result.KeyID = k.ID
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), From: was.Rules.hash(), To: next.Rules.hash(), Reason: c.Reason,
		Detail: "change=" + change,
	})
	return nil
}

// replay repeats a change of rules in a restore, if the new rules are tighter than the restored rules. It skips new rules that only allow
// more. If they are tighter in some parts and looser in others, the restore puts the key on hold.
func (c SetWalletRules) replay(r *restore) Taken {
	w := r.state.Wallets().Of(c.Name)
	switch {
	case w == nil || w.Rules.WhyLooser(&c.Rules, w.Account.Chain) == "":
		return Taken{}
	case c.Rules.WhyLooser(&w.Rules, w.Account.Chain) == "":
		return r.repeat(keySubject(c.Name), c)
	}
	r.cannot("its rules were changed, and allow less in part: set them again (conclave wallet set-rules)")
	return r.finish(keySubject(c.Name))
}

// WhyWalletHeld tells approvers why a wallet must be released after a restore or recovery. It is stored at the start of the request's
// cause, so the text must not change: replaying the log must produce the same state.
const WhyWalletHeld = "what the wallet signed before the restore or recovery may be missing from its limits and its history: " +
	"compare them with the chain"

// ReleaseWallet lets a wallet sign again after a restore or recovery has put it on hold. By approving the command, the wallet's approvers
// accept that its last signatures may be missing from its limits. The command also releases a wallet that was stopped after too many
// refused requests.
type ReleaseWallet struct {
	Name   KeyName `cbor:"1,keyasint,omitempty"`
	Reason string  `cbor:"2,keyasint,omitempty"`
}

func (c ReleaseWallet) key() KeyName { return c.Name }

func (c ReleaseWallet) apply(x *execution) error {
	ws := x.state.Wallets()
	key, was, err := ws.find(c.Name)
	if err = cmp.Or(err, ValidReason(c.Reason)); err != nil {
		return err
	}
	from, why := "stopped", was.WhyStopped()
	if ws.Held(was) {
		from, why = "held", WhyWalletHeld
		if was.Stopped {
			why += "; " + was.WhyStopped()
		}
	} else if !was.Stopped {
		return refuse(CodeConflict, "wallet %s is not held", c.Name)
	}
	if err := x.need(why, ws.approvalRule(was.Rules.Approvers)); err != nil {
		return err
	}
	k := *key
	if err := k.openBarrier(x); err != nil {
		return err
	}
	x.state.setKey(k)
	next := *was
	if next.Stopped, next.Refused = false, nil; ws.Held(was) {
		next.Epoch, next.ReleasedAt = x.state.cluster.Epoch, x.state.now
		// Close any open rescue, because the record of how much of its budgets it has spent may be lost.
		next.Rescue = nil
	}
	x.state.wallets.Set(c.Name, &next)
	x.result.KeyID = k.ID
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), From: from, To: "released", Reason: c.Reason})
	return nil
}

// RecordWalletBackup is a node's report that it has written a backup of the state at the log index Index. It marks the wallets in that
// backup as backed up.
type RecordWalletBackup struct {
	Index uint64 `cbor:"1,keyasint,omitempty"`
}

func (RecordWalletBackup) by(s *State, from NodeID) bool { return s.enrolled(from) }

func (c RecordWalletBackup) apply(x *execution) error {
	for _, w := range x.state.Wallets().FirstBackedUpBy(c.Index) {
		next := *w
		next.BackedUp = true
		x.state.wallets.Set(w.Key, &next)
		x.emit(Event{Subject: keySubject(w.Key), SubjectID: string(x.state.KeyRecord(w.Key).ID), Detail: "backup_index=" + formatUint(c.Index)})
	}
	return nil
}

// FirstBackedUpBy lists the wallets for which a backup at the given log index is the first backup. These wallets are in that backup, and
// are not yet marked as backed up.
func (ws Wallets) FirstBackedUpBy(backup uint64) (all []*Wallet) {
	for w := range ws.All("") {
		if !w.BackedUp && max(w.Created, w.Completed) <= backup {
			all = append(all, w)
		}
	}
	return all
}
