package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"
)

const (
	// MaxWallets bounds the wallets of a cluster, because an import compares its key with every wallet. An HD wallet counts once.
	MaxWallets = 10_000

	approveWallet = "wallet" // the operation in the rule of a wallet's approvers
	maxExtended   = 256      // bytes of an xpub with its origin
)

// Account is what turns a wallet's public key into addresses. Replicas store it, and vault/wallet reads it.
type Account struct {
	Chain    Family `cbor:"1,keyasint,omitempty"`
	Network  string `cbor:"2,keyasint,omitempty"` // if the family has several, and no chain ids
	Script   string `cbor:"3,keyasint,omitempty"` // the kind of its addresses, if the family has several
	Extended string `cbor:"4,keyasint,omitempty"` // the xpub of an HD wallet, with its origin
	Address  string `cbor:"5,keyasint,omitempty"` // the wallet's first address

	Multisig bool `cbor:"100,keyasint,omitempty" level:"3"` // its addresses are those of WalletRules.Descriptor, and it has none before
}

// HD reports whether the wallet has a range of addresses.
func (a Account) HD() bool { return a.Extended != "" }

// NewWallet makes a new key a wallet.
type NewWallet struct {
	Account Account     `cbor:"1,keyasint,omitzero"`
	Rules   WalletRules `cbor:"2,keyasint,omitzero"`
}

// Wallet is the record that a wallet has in addition to its key.
type Wallet struct {
	Key      KeyName     `cbor:"1,keyasint,omitempty" level:"2"`
	Account  Account     `cbor:"2,keyasint,omitzero" level:"2"`
	Rules    WalletRules `cbor:"3,keyasint,omitzero" level:"2"`
	Created  uint64      `cbor:"4,keyasint,omitempty" level:"2"` // index
	Revision uint64      `cbor:"5,keyasint,omitempty" level:"2"` // index at which it got these rules
	BackedUp bool        `cbor:"6,keyasint,omitempty" level:"2"`
	// Epoch is the epoch in which the wallet was created or released. In a later epoch, the record of its spending may be incomplete.
	Epoch      uint32 `cbor:"7,keyasint,omitempty" level:"2"`
	ReleasedAt Time   `cbor:"8,keyasint,omitempty" level:"2"`

	Rescue *OpenRescue `cbor:"20,keyasint,omitempty" level:"3"` // it stays when its time is over: see RescueAt
	Widest uint32      `cbor:"21,keyasint,omitempty" level:"3"` // the widest range of addresses that its rules have lowered

	Narrowed uint64           `cbor:"22,keyasint,omitempty" level:"3"` // index at which one of its address lists was last tightened
	Refused  []refusedRequest `cbor:"23,keyasint,omitempty" level:"3"` // see CountRefusal
	Stopped  bool             `cbor:"24,keyasint,omitempty" level:"3"` // by refusals, until ReleaseWallet

	Completed uint64 `cbor:"100,keyasint,omitempty" level:"3"` // index at which it got its descriptor, if that was after its creation
}

// LastRestricted is the index of the last entry after which the wallet may refuse what it allowed before.
func (w *Wallet) LastRestricted() uint64 { return max(w.Revision, w.Narrowed) }

func (w *Wallet) id() KeyName { return w.Key }

// Wallets is a view of the wallets and of what they have spent. The values that its methods return must not be modified.
type Wallets struct{ state *State }

// Wallets returns the view of the wallets.
func (s *State) Wallets() Wallets { return Wallets{s} }

// Of returns the wallet whose key has the given name, or nil if there is no such wallet or it is destroyed.
func (ws Wallets) Of(name KeyName) *Wallet {
	w, _ := ws.state.wallets.Get(name)
	return w
}

// Count is the number of wallets.
func (ws Wallets) Count() int { return ws.state.wallets.Len() }

// All yields the wallets by name, after a name ("": from the start).
func (ws Wallets) All(after KeyName) iter.Seq[*Wallet] {
	return func(yield func(*Wallet) bool) {
		ws.state.wallets.Ascend(after, func(name KeyName, w *Wallet) bool { return name == after || yield(w) })
	}
}

// Held reports whether a wallet waits for its approvers after a restore or a recovery. Custodians can vouch that no revocation
// was lost, but they can hardly vouch that no signature was lost, so every new epoch holds every wallet.
func (ws Wallets) Held(w *Wallet) bool { return w.Epoch != ws.state.cluster.Epoch }

// approvalRule is the rule of a wallet's approvers.
func (ws Wallets) approvalRule(a Approvers) Approval {
	roster, _ := ws.state.Roster()
	rule := Approval{Operation: approveWallet, Quorum: cmp.Or(a.Count, roster.Threshold), Passkeys: a.Passkeys}
	if a.group() != CustodiansGroup {
		rule.Groups = []string{a.Group}
	}
	return rule
}

// Approvers lists the members of the group that approves for a wallet; nil for any other key.
func (ws Wallets) Approvers(name KeyName) (all []Who) {
	w := ws.Of(name)
	if w == nil {
		return nil
	}
	for _, m := range ws.state.Approvals().members(ws.approvalRule(w.Rules.Approvers), nil) {
		all = append(all, m.Who)
	}
	return all
}

// approvalRules lists the distinct rules of all wallets' approvers.
func (ws Wallets) approvalRules() (all []Approval) {
	seen := map[Approvers]bool{}
	for w := range ws.All("") {
		if a := w.Rules.Approvers; !seen[a] {
			seen[a], all = true, append(all, ws.approvalRule(a))
		}
	}
	return all
}

// find returns a wallet and its key.
func (ws Wallets) find(name KeyName) (*Key, *Wallet, error) {
	k, w := ws.state.KeyRecord(name), ws.Of(name)
	switch {
	case k == nil:
		return nil, nil, refuse(CodeNotFound, "no key %q", clip(string(name)))
	case w == nil:
		return nil, nil, cmp.Or(k.changeable(), invalid("key %s is not a wallet: see conclave wallet create", name))
	}
	return k, w, nil
}

// permitRescue lets a compromised or deactivated wallet sign, because its funds must still be able to leave it. A suspension
// stops a rescue too, unless a compromise followed the suspension, because a compromised version cannot be resumed.
func (a *attempt) permitRescue(state KeyState) Permission {
	switch state {
	case StateCompromised, StateDeactivated:
		return allowUse()
	case StateActive:
		return denyUse(CodeState, "the wallet is active, so its rules decide what it signs")
	}
	return denyUse(CodeState, "the wallet is %s and signs nothing; %s", state, remedy(state))
}

// SigningAction is the action by which a wallet's key signs in its present state.
func (k *Key) SigningAction() Action {
	if state := k.PrimaryVersion().State; state == StateCompromised || state == StateDeactivated {
		return OpSignRescue
	}
	return OpSignTransfer
}

func (k Key) errWalletRotation() error {
	return invalid("key %s is a wallet and never rotates, because a new version would have another address: create another wallet", k.Name)
}

// check refuses a key that could not be a wallet, or that could get round its rules.
func (n *NewWallet) check(x *execution, c CreateKey, from origin) error {
	if n == nil {
		return nil
	}
	a, row, known := n.Account, n.Account.Chain.row(), Families(x.state.FeatureLevel())
	switch {
	case !slices.Contains(known, a.Chain):
		return invalid("a wallet is for %s, not for %q", enumerate(known, "or"), clip(string(a.Chain)))
	case !slices.Contains(row.algorithms, c.Algorithm) || len(c.Material.PublicKey) == 0 || from.public || c.Name.Own():
		return invalid("a wallet needs a %s key with its private key", row.curve)
	case c.Material.Exportable:
		return invalid("a wallet cannot be exportable")
	case c.RotateEvery != 0:
		return Key{Name: c.Name}.errWalletRotation()
	case !n.hasExpectedAddress() || max(len(a.Network), len(a.Script)) > maxShort:
		return invalid("the wallet's account is malformed")
	case x.state.wallets.Len() >= MaxWallets:
		return refuse(CodeLimit, "there are %d wallets, which is the limit: an HD wallet has many addresses", MaxWallets)
	}
	err := cmp.Or(validText("the xpub", a.Extended, maxExtended), n.Rules.check(a, x.state.destinationValidator()))
	if err = cmp.Or(err, x.state.AddressLists().checkNamedLists(&n.Rules, a)); err != nil {
		return err
	}
	if from.elsewhere() && x.state.hasPrivateKey(c.Material.PublicKey) {
		return refuse(CodeExists, "the cluster has this private key under another name, where a wallet's rules would not apply: "+
			"existing keys are not converted, so create a new wallet and move the funds to it")
	}
	return x.state.Wallets().approvalRule(n.Rules.Approvers).attainable(x)
}

// hasPrivateKey reports whether any version of any key holds the private key that matches public. It scans every key.
func (s *State) hasPrivateKey(public []byte) (has bool) {
	s.scanKeys(func(_ KeyName, k *Key) bool {
		has = k.hasPrivateKey(public)
		return !has
	})
	return has
}

func (k *Key) hasPrivateKey(public []byte) bool {
	return slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return len(v.Blob) > 0 && bytes.Equal(v.PublicKey, public) })
}

// checkNotWalletKey refuses to import a wallet's private key again as any kind of key, because the copy would bypass the wallet's rules.
func (x *execution) checkNotWalletKey(m Material) error {
	if len(m.Blob) == 0 || len(m.PublicKey) == 0 {
		return nil
	}
	for w := range x.state.Wallets().All("") {
		if x.state.KeyRecord(w.Key).hasPrivateKey(m.PublicKey) {
			return refuse(CodeExists, "this is the private key of a wallet, whose rules would not apply under another name")
		}
	}
	return nil
}

// add stores the record of a key that is being created, and marks the key.
func (n *NewWallet) add(x *execution, k *Key) {
	if n == nil {
		return
	}
	k.NeverExportable = true
	x.state.wallets.Set(k.Name, &Wallet{
		Key: k.Name, Account: n.Account, Rules: n.Rules, Created: x.index, Revision: x.index, Epoch: x.state.cluster.Epoch,
	})
}

// detail returns the text about the wallet in the event of its key's creation.
func (n *NewWallet) detail() string {
	if n == nil {
		return ""
	}
	return fmt.Sprintf(" wallet=%s address=%s rules=%s", n.Account.Chain, n.Account.Address, n.Rules.hash())
}

// requested returns a copy without the fields that a node generates again for each attempt.
func (n *NewWallet) requested() *NewWallet {
	if n == nil {
		return nil
	}
	return &NewWallet{Account: Account{Chain: n.Account.Chain, Network: n.Account.Network, Script: n.Account.Script}, Rules: n.Rules}
}

func (r *WalletRules) hash() string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(must(encoding.Marshal(r))))
}

// demandEmptyConfirmation asks a wallet's approvers before its destruction is scheduled. No node can see a balance.
func (c ChangeKey) demandEmptyConfirmation(x *execution, k Key) error {
	w := x.state.Wallets().Of(k.Name)
	if w == nil || c.Action != ActionDestroy {
		return nil
	}
	return x.need("the key is a wallet: approving confirms that it is empty, on every chain and at every address, and that nobody will pay "+
		"to it again", x.state.Wallets().approvalRule(w.Rules.Approvers))
}

// forgetWallet removes everything about a wallet whose key is destroyed. The lifecycle log keeps its history.
func (s *State) forgetWallet(name KeyName) {
	w := s.Wallets().Of(name)
	if w == nil {
		return
	}
	for _, spend := range recordsOfWallet(s.spends, name) {
		spend.remove(s, w)
	}
	for _, used := range recordsOfWallet(s.withdrawals, name) {
		used.remove(s)
	}
	for _, a := range recordsOfWallet(s.allowances, name) {
		a.remove(s)
	}
	s.wallets.Delete(name)
}

// walletRecordID returns the id of a record that belongs to a wallet. No name contains a space, so the ids of one wallet sort next to each
// other.
func walletRecordID(name KeyName, id string) string { return string(name) + " " + id }

func recordsOfWallet[V any](table sorted[string, V], name KeyName) (all []V) {
	prefix := walletRecordID(name, "")
	table.Ascend(prefix, func(id string, v V) bool {
		if !strings.HasPrefix(id, prefix) {
			return false
		}
		all = append(all, v)
		return true
	})
	return all
}

func (s *restoration) restoreWallet(w *Wallet) error {
	if k := s.state.KeyRecord(w.Key); k == nil || k.Wallet != w.Account.Chain {
		return invalid("wallet %s has no key", clip(string(w.Key)))
	}
	if r := w.Rescue; r != nil && len(r.Spent) != len(r.Plan.Budgets) {
		return invalid("the rescue of wallet %s lacks what it has spent", w.Key)
	}
	return w.Rules.Check(w.Account)
}
