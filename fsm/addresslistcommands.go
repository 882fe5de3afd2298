package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// These constants limit how many addresses one command may carry.
const (
	// MaxChangedAddresses is the most addresses in one ChangeAddressList command. They must all fit into an approval request and into an
	// event.
	MaxChangedAddresses = 250
	// MaxStagedAddresses is the most addresses in one StageAddresses command. An API request can hold at most 4096 items.
	MaxStagedAddresses = 4000
)

// ChangeAddressList adds addresses to a list or removes them, and creates the list if it is new. A change that permits more payments
// (adding to an allow list, or removing from a deny list) needs the approvers of every wallet that uses the list. A change that restricts
// payments needs no approval, and takes effect like a revocation.
type ChangeAddressList struct {
	Name      string   `cbor:"1,keyasint,omitempty"`
	Kind      ListKind `cbor:"2,keyasint,omitzero"`
	Remove    bool     `cbor:"3,keyasint,omitempty"`
	Addresses []string `cbor:"4,keyasint,omitempty"`
	// Staged and Count are set instead of Addresses if the addresses were uploaded earlier with StageAddresses. Staged is the hash of those
	// addresses (see AddressLists.Hash), and Count is their number.
	Staged [32]byte `cbor:"5,keyasint,omitzero"`
	Count  uint32   `cbor:"6,keyasint,omitempty"`
	Delete bool     `cbor:"7,keyasint,omitempty"` // deletes the whole list; refused while a wallet uses it
	Reason string   `cbor:"8,keyasint,omitempty"`
}

// StageAddresses uploads one batch of addresses for a change that needs approval and is too large for a single command. The staged
// addresses have no effect until a ChangeAddressList command names the hash of all of them.
type StageAddresses struct {
	Name string   `cbor:"1,keyasint,omitempty"`
	Kind ListKind `cbor:"2,keyasint,omitzero"`
	// Stage is a label that all batches of one change share. Addresses that were staged for this list under a different label are
	// discarded.
	Stage     string   `cbor:"3,keyasint,omitempty"`
	Addresses []string `cbor:"4,keyasint,omitempty"`
}

func (c ChangeAddressList) concerns(_ *State, r *Resource) { r.Name = KeyName(c.Name) }
func (c StageAddresses) concerns(_ *State, r *Resource)    { r.Name = KeyName(c.Name) }

// basis returns the fact about the list that an approval request depends on: the log index at which the list was created. The list's
// contents are left out on purpose. Otherwise pending requests would be closed whenever a sanctions feed added an address.
func (c ChangeAddressList) basis(s *State) any {
	return cmp.Or(s.AddressLists().Get(c.Name), &AddressList{}).Created
}

// Loosens reports whether the change lets wallets pay more addresses.
func (c ChangeAddressList) Loosens() bool { return c.Remove == c.Kind.Deny }

func (c ChangeAddressList) urgent() bool { return !c.Loosens() && !c.Delete }

// prepareAddressList validates a command's arguments, and returns a copy of the named list, or a new list if none has that name.
func (x *execution) prepareAddressList(name string, kind ListKind, addresses []string, maxAddresses int) (AddressList, error) {
	l := cmp.Or(x.state.AddressLists().Get(name), &AddressList{Name: name, Kind: kind, Created: x.index})
	switch {
	case ValidKeyName(name) != nil:
		return *l, invalid("%q is not a valid name: a list is named like a key", clip(name))
	case !slices.Contains(Families(x.state.FeatureLevel()), kind.Chain) || len(kind.Network) > maxShort:
		return *l, invalid("there are no wallets for %q", clip(string(kind.Chain)))
	case l.Kind != kind:
		return *l, refuse(CodeConflict, "%s is %s, and cannot become %s", name, l.Kind, kind)
	case len(addresses) > maxAddresses || slices.ContainsFunc(addresses, func(a string) bool { return !isDestination(a) }):
		return *l, invalid("one command takes at most %d well-formed addresses", maxAddresses)
	case l.Created == x.index && x.state.addressLists.Len() >= MaxAddressLists:
		return *l, refuse(CodeLimit, "there are %d address lists, which is the limit", MaxAddressLists)
	}
	return *l, nil
}

// checkListRoom returns an error if adding addresses would exceed a size limit. The list, or its staged change, now holds has addresses and
// would grow by more. The total of all lists would grow by moreInAll.
func (s *State) checkListRoom(name string, has uint32, more, moreInAll int) error {
	if n := int(has) + more; n > MaxListed {
		return refuse(CodeLimit, "address list %s would have %d addresses; the limit is %d", name, n, MaxListed)
	}
	if n := s.listed.Len() + moreInAll; moreInAll > 0 && n > MaxAllListed {
		return refuse(CodeLimit, "all address lists would have %d addresses; the limit is %d", n, MaxAllListed)
	}
	return nil
}

// deleteAddresses deletes all of a list's addresses, or all of its staged addresses.
func (s *State) deleteAddresses(name string, staged bool) {
	for _, address := range slices.Collect(s.AddressLists().Addresses(name, staged, "")) {
		s.listed.Delete(listPrefix(name, staged) + address)
	}
}

func (s *State) addAddress(name string, staged bool, address string) {
	id := listPrefix(name, staged) + address
	s.listed.Set(id, &listed{id})
}

func (c StageAddresses) apply(x *execution) error {
	s := x.state
	l, err := x.prepareAddressList(c.Name, c.Kind, c.Addresses, MaxStagedAddresses)
	if err != nil {
		return err
	}
	if !isWord(c.Stage, maxShort) {
		return invalid("a staged change needs a label of at most %d printable ASCII characters, without blanks or commas", maxShort)
	}
	fresh, discarded := slices.Compact(slices.Sorted(slices.Values(c.Addresses))), 0
	if c.Stage == l.Stage {
		fresh = slices.DeleteFunc(fresh, func(address string) bool {
			_, has := s.listed.Get(listPrefix(c.Name, true) + address)
			return has
		})
	} else {
		discarded, l.Staged = int(l.Staged), 0
	}
	if err := s.checkListRoom(c.Name, l.Staged, len(fresh), len(fresh)-discarded); err != nil {
		return err
	}
	if discarded > 0 {
		s.deleteAddresses(c.Name, true)
		c.outdateRequests(x)
	}
	for _, address := range fresh {
		s.addAddress(c.Name, true, address)
	}
	if c.Stage != l.Stage {
		x.emit(Event{Subject: listSubject(c.Name), To: "staging"})
	}
	l.Stage, l.Staged = c.Stage, l.Staged+uint32(len(fresh))
	s.addressLists.Set(c.Name, &l)
	return nil
}

// outdateRequests is called when a list's staged addresses are discarded. It closes the open approval requests that refer to those
// addresses, because the approvers can no longer review them.
func (c StageAddresses) outdateRequests(x *execution) {
	for _, r := range x.state.Approvals().Requests() {
		asked, _ := DecodeCommand(r.Command) // cannot fail, because the state machine itself encoded the command
		if change, is := asked.(ChangeAddressList); is && change.Name == c.Name && change.Count > 0 && r.Open(x.state.now) {
			r.end(x, RequestOutdated, "another change of the list was staged")
		}
	}
}

func listSubject(name string) string { return "address-list/" + name }

func (c ChangeAddressList) apply(x *execution) error {
	s := x.state
	l, err := x.prepareAddressList(c.Name, c.Kind, c.Addresses, MaxChangedAddresses)
	if err = cmp.Or(err, ValidReason(c.Reason)); err != nil {
		return err
	}
	// Mark the approval check as done. A change that restricts payments needs no approval, and demandApprovals covers a change that permits
	// more.
	x.asked = true
	users := s.AddressLists().Users(c.Name)
	if c.Delete {
		return c.delete(x, users)
	}
	changed, err := c.changedAddresses(s, &l)
	if err != nil {
		return err
	}
	if c.Loosens() && len(changed) > 0 {
		if err := c.demandApprovals(x, users); err != nil {
			return err
		}
	}
	if c.Loosens() {
		x.gives()
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	from := fmt.Sprintf("%d addresses", l.Count)
	detail := c.storeChange(x, &l, changed)
	if !c.Loosens() && len(changed) > 0 {
		for _, w := range users {
			next := *w
			next.Narrowed = x.index
			s.wallets.Set(w.Key, &next)
		}
	}
	x.emit(Event{Subject: listSubject(c.Name), From: from, To: fmt.Sprintf("%d addresses", l.Count), Reason: c.Reason, Detail: detail})
	return nil
}

// changedAddresses returns the addresses that the command would really add or remove, leaving out those for which the list would not
// change. It returns an error if the staged addresses do not match the command's hash and count, or if the list would grow too large.
func (c ChangeAddressList) changedAddresses(s *State, l *AddressList) ([]string, error) {
	ls, all := s.AddressLists(), slices.Compact(slices.Sorted(slices.Values(c.Addresses)))
	if c.Count > 0 {
		switch {
		case len(all) > 0 || !c.Loosens():
			return nil, invalid("only a change that allows more is staged, and it has no other addresses")
		case c.Count != l.Staged || c.Staged != ls.Hash(c.Name, true):
			return nil, refuse(CodeConflict, "the addresses that are staged for %s are not those of this change: repeat the command", c.Name)
		}
		all = slices.Collect(ls.Addresses(c.Name, true, ""))
	}
	all = slices.DeleteFunc(all, func(address string) bool { return ls.has(c.Name, address) != c.Remove })
	if c.Remove {
		return all, nil
	}
	return all, s.checkListRoom(c.Name, l.Count, len(all), len(all)-int(c.Count))
}

// demandApprovals requires approval from every wallet that uses the list. For each wallet, it requires the same approvals as a command that
// loosens that wallet's rules.
func (c ChangeAddressList) demandApprovals(x *execution, users []*Wallet) (err error) {
	const shown = 8
	var names []KeyName
	for _, w := range users[:min(len(users), shown)] {
		names = append(names, w.Key)
	}
	if more := len(users) - shown; more > 0 {
		names = append(names, KeyName(fmt.Sprintf("%d more", more)))
	}
	why := "this lets " + enumerate(names, "and") + " pay more addresses"
	if c.Count > 0 {
		why += "; review them, and compare their hash: " +
			suggest.Command("conclave wallet address-list %s --staged | sha256sum", c.Name)
	}
	for _, w := range users {
		class := x.state.KeyRecord(w.Key).Class
		err = cmp.Or(err, x.need(why, x.state.Wallets().approvalRule(w.Rules.Approvers)), x.demand(class, ActionOf(SetWalletRules{})))
	}
	return err
}

// storeChange adds or removes the addresses, stores the list, and returns the text for the event's Detail field. If the change permits more
// payments, that text names the addresses or their hash. A change that restricts payments does not need them there, because its event
// stores the whole command.
func (c ChangeAddressList) storeChange(x *execution, l *AddressList, addresses []string) (detail string) {
	s := x.state
	for _, address := range addresses {
		if c.Remove {
			s.listed.Delete(listPrefix(c.Name, false) + address)
		} else {
			s.addAddress(c.Name, false, address)
		}
	}
	n := uint32(len(addresses))
	if c.Remove {
		l.Count, detail = l.Count-n, fmt.Sprintf("removed=%d", n)
	} else {
		l.Count, detail = l.Count+n, fmt.Sprintf("added=%d", n)
	}
	if c.Count > 0 {
		s.deleteAddresses(c.Name, true)
		l.Stage, l.Staged, detail = "", 0, detail+fmt.Sprintf(" staged=sha256:%x", c.Staged)
	} else if c.Loosens() && n > 0 {
		detail += " addresses=" + joined(addresses)
	}
	if n > 0 {
		l.Changed = x.index
	}
	s.addressLists.Set(c.Name, l)
	return detail
}

func (c ChangeAddressList) delete(x *execution, users []*Wallet) error {
	switch {
	case x.state.AddressLists().Get(c.Name) == nil:
		return refuse(CodeNotFound, "there is no address list %s", c.Name)
	case len(users) > 0:
		return refuse(CodeConflict, "the rules of wallet %s name the list %s: change them first", users[0].Key, c.Name)
	}
	x.gives()
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.deleteAddresses(c.Name, false)
	x.state.deleteAddresses(c.Name, true)
	x.state.addressLists.Delete(c.Name)
	x.emit(Event{Subject: listSubject(c.Name), To: "deleted", Reason: c.Reason})
	return nil
}

// replay applies the change again after a restore from backup, but only if the change restricts payments. If that fails, replay does not
// put any key on hold, because the restore starts a new epoch, which already puts every wallet on hold.
func (c ChangeAddressList) replay(r *restore) Taken {
	if c.Loosens() || c.Delete {
		return Taken{}
	}
	return r.repeat("", c)
}
