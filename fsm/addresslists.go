package fsm

import (
	"crypto/sha256"
	"iter"
	"slices"
	"strings"
)

// Limits of address lists. An address takes about 200 bytes on each node.
const (
	// MaxListed bounds the addresses of one list. MaxAllListed bounds the addresses of all lists and staged changes together.
	MaxListed    = 100_000
	MaxAllListed = 1_000_000
	// MaxAddressLists bounds the lists of a cluster.
	MaxAddressLists = 1000

	maxListsInRule = 16 // every payment is looked up in each of a rule's lists
)

// ListKind says what a list is for. It never changes.
type ListKind struct {
	Deny    bool   `cbor:"1,keyasint,omitempty"`
	Chain   Family `cbor:"2,keyasint,omitempty"`
	Network string `cbor:"3,keyasint,omitempty"` // as in Account
}

// String names the kind in a sentence.
func (k ListKind) String() string {
	text := "an allow list for "
	if k.Deny {
		text = "a deny list for "
	}
	return strings.TrimSpace(text + string(k.Chain) + " " + k.Network)
}

// AddressList is a set of addresses that the rules of any number of wallets can name. Its name has the form of a key's, so that grants
// can reach it by its path.
type AddressList struct {
	Name    string   `cbor:"1,keyasint,omitempty" level:"3"`
	Kind    ListKind `cbor:"2,keyasint,omitzero" level:"3"`
	Count   uint32   `cbor:"3,keyasint,omitempty" level:"3"`
	Created uint64   `cbor:"4,keyasint,omitempty" level:"3"` // index
	Changed uint64   `cbor:"5,keyasint,omitempty" level:"3"` // index
	// Stage is the label of the staged change, and Staged is the number of its addresses. A list has at most one staged change.
	Stage  string `cbor:"6,keyasint,omitempty" level:"3"`
	Staged uint32 `cbor:"7,keyasint,omitempty" level:"3"`
}

// listed is an address in a list, or in its staged change.
type listed struct {
	ID string `cbor:"1,keyasint,omitempty" level:"3"` // see listPrefix
}

// listPrefix returns the prefix of the ids of a list's addresses, or of its staged addresses. Prefixes cannot collide, because no
// list's name contains either separator.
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

// All returns the lists by name.
func (ls AddressLists) All() []*AddressList { return ls.state.addressLists.Values() }

// Addresses yields a list's addresses, or its staged addresses, in byte order. It starts behind the address after, or at the
// beginning if after is empty.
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

// firstContaining returns the name of the first of the lists that contains the address, or "".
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

// checkNamedLists refuses rules that name a list which does not exist, or which is of another kind, chain or network.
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

// newlyNamedLists returns the lists that the new rules name and the old rules do not. The wallet's approvers have had no say in the
// contents of these lists so far.
func (ls AddressLists) newlyNamedLists(r, was *WalletRules) (all []*AddressList) {
	before := slices.Concat(was.DenyLists, was.allowLists())
	for _, name := range slices.Concat(r.DenyLists, r.allowLists()) {
		if l := ls.Get(name); l != nil && !slices.Contains(before, name) && !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all
}

// checkDenyLists refuses a transfer that pays a denied address, gives it an allowance or calls it. An allowance for a denied address can
// still be revoked.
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
