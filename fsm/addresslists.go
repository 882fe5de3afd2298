package fsm

import (
	"crypto/sha256"
	"iter"
	"slices"
	"strings"
)

// These constants limit the size of address lists. Each address takes about 200 bytes on every node.
const (
	// MaxListed is the most addresses in one list. MaxAllListed is the most addresses in all lists and staged changes together.
	MaxListed    = 100_000
	MaxAllListed = 1_000_000
	// MaxAddressLists is the most address lists that a cluster may have.
	MaxAddressLists = 1000

	// maxListsInRule is the most address lists that one wallet rule may name. It is small because every payment is looked up in each of
	// those lists.
	maxListsInRule = 16
)

// ListKind says whether an address list allows or denies payments, and on which blockchain. A list's kind never changes.
type ListKind struct {
	Deny  bool   `cbor:"1,keyasint,omitempty"`
	Chain Family `cbor:"2,keyasint,omitempty"`
	// Network names the network if the chain family has several networks and no chain ids. It matches Account.Network.
	Network string `cbor:"3,keyasint,omitempty"`
}

// String names the kind in a sentence.
func (k ListKind) String() string {
	text := "an allow list for "
	if k.Deny {
		text = "a deny list for "
	}
	return strings.TrimSpace(text + string(k.Chain) + " " + k.Network)
}

// AddressList is a named set of addresses. The rules of any number of wallets can refer to it. A list's name has the same form as a key's
// name, so that a grant can cover the list by path.
type AddressList struct {
	Name    string   `cbor:"1,keyasint,omitempty" level:"3"`
	Kind    ListKind `cbor:"2,keyasint,omitzero" level:"3"`
	Count   uint32   `cbor:"3,keyasint,omitempty" level:"3"`
	Created uint64   `cbor:"4,keyasint,omitempty" level:"3"` // the log index at which the list was created
	Changed uint64   `cbor:"5,keyasint,omitempty" level:"3"` // the log index at which its addresses last changed
	// Stage and Staged describe the addresses that StageAddresses has uploaded for a future change: Stage is their label, and Staged is
	// their number. A list has at most one staged change at a time.
	Stage  string `cbor:"6,keyasint,omitempty" level:"3"`
	Staged uint32 `cbor:"7,keyasint,omitempty" level:"3"`
}

// listed is the stored record of one address. The address either is in a list or has been staged for a change of that list.
type listed struct {
	ID string `cbor:"1,keyasint,omitempty" level:"3"` // the result of listPrefix, followed by the address
}

// listPrefix returns the prefix of the ids under which a list's addresses are stored. The prefix is the list's name followed by a space, or
// by "+" for staged addresses. Prefixes cannot collide, because a list's name cannot contain either character.
func listPrefix(list string, staged bool) string {
	if staged {
		return list + "+"
	}
	return list + " "
}

// AddressLists is a read-only view of the address lists. What its methods return must not be modified.
type AddressLists struct{ state *State }

// AddressLists returns the view of the address lists.
func (s *State) AddressLists() AddressLists { return AddressLists{s} }

// Get returns the named list, or nil.
func (ls AddressLists) Get(name string) *AddressList {
	l, _ := ls.state.addressLists.Get(name)
	return l
}

// All returns all address lists, sorted by name.
func (ls AddressLists) All() []*AddressList { return ls.state.addressLists.Values() }

// Addresses yields a list's addresses, or its staged addresses, in byte order. If after is not empty, it yields only the addresses that
// sort after that value.
func (ls AddressLists) Addresses(name string, staged bool, after string) iter.Seq[string] {
	prefix := listPrefix(name, staged)
	return func(yield func(string) bool) {
		ls.state.listed.Ascend(prefix+after, func(id string, _ *listed) bool {
			address, inside := strings.CutPrefix(id, prefix)
			return inside && (address == after || yield(address))
		})
	}
}

// Hash returns the SHA-256 of a list's addresses, or of its staged addresses. Each address is hashed as one line, so that sha256sum
// gives the same result.
func (ls AddressLists) Hash(name string, staged bool) [32]byte {
	h, line := sha256.New(), []byte(nil)
	for address := range ls.Addresses(name, staged, "") {
		line = append(append(line[:0], address...), '\n')
		h.Write(line)
	}
	return [32]byte(h.Sum(nil))
}

func (ls AddressLists) has(name, address string) bool {
	_, has := ls.state.listed.Get(listPrefix(name, false) + address)
	return has
}

// firstContaining looks for the address in each of the named lists. It returns the name of the first list that contains the address, or ""
// if none does.
func (ls AddressLists) firstContaining(names []string, address string) string {
	if i := slices.IndexFunc(names, func(name string) bool { return ls.has(name, address) }); i >= 0 {
		return names[i]
	}
	return ""
}

// Users returns the wallets whose rules name the list.
func (ls AddressLists) Users(name string) (all []*Wallet) {
	for w := range ls.state.Wallets().All("") {
		if slices.Contains(w.Rules.DenyLists, name) || slices.Contains(w.Rules.allowLists(), name) {
			all = append(all, w)
		}
	}
	return all
}

func (r *WalletRules) allowLists() (all []string) {
	for _, c := range r.Chains {
		for _, l := range c.Limits {
			all = append(all, l.AllowLists...)
		}
	}
	return all
}

func checkListNames(field string, names []string) error {
	if len(names) > maxListsInRule {
		return invalid("%s names %d lists; the limit is %d", field, len(names), maxListsInRule)
	}
	for _, name := range names {
		if ValidKeyName(name) != nil {
			return invalid("%s: %q is not the name of an address list", field, clip(name))
		}
	}
	return nil
}

// checkNamedLists checks the address lists that a wallet's rules refer to. Each list must exist, must be an allow list or a deny list as
// the rules expect, and must be for the account's chain and network.
func (ls AddressLists) checkNamedLists(r *WalletRules, a Account) error {
	for i, name := range slices.Concat(r.DenyLists, r.allowLists()) {
		switch l, want := ls.Get(name), (ListKind{Deny: i < len(r.DenyLists), Chain: a.Chain, Network: a.Network}); {
		case l == nil:
			return refuse(CodeNotFound, "there is no address list %s: create it with conclave wallet set-address-list", name)
		case l.Kind != want:
			return invalid("%s is %s, and the rules use it as %s", name, l.Kind, want)
		}
	}
	return nil
}

// newlyNamedLists returns the address lists that appear in a wallet's new rules (r) but not in its old rules (was). These lists matter
// because the wallet's approvers have not yet had a say in their contents.
func (ls AddressLists) newlyNamedLists(r, was *WalletRules) (all []*AddressList) {
	before := slices.Concat(was.DenyLists, was.allowLists())
	for _, name := range slices.Concat(r.DenyLists, r.allowLists()) {
		if l := ls.Get(name); l != nil && !slices.Contains(before, name) && !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all
}

// checkDenyLists refuses a transfer that involves an address on one of the wallet's deny lists. The transfer may not pay such an address,
// give it an allowance, or call it as a contract. Revoking its allowance is still permitted.
func (d *decision) checkDenyLists() error {
	if len(d.wallet.Rules.DenyLists) == 0 {
		return nil
	}
	t := &d.Transfer
	for _, p := range slices.Concat(t.Payments, t.Inner, []Payment{{To: t.Contract}}) {
		if list := d.state.AddressLists().firstContaining(d.wallet.Rules.DenyLists, p.To); list != "" && !p.revokes() {
			return d.forbid("%s is on the deny list %s", p.To, list)
		}
	}
	return nil
}
