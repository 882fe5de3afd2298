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
	// MaxWallets is the largest number of wallets in a cluster. The limit is needed because every imported key is compared with the key of
	// every wallet. A hierarchical deterministic (HD) wallet counts once, however many addresses it has.
	MaxWallets = 10_000

	// approveWallet is the value of Approval.Operation in the rule for a wallet's approvers.
	approveWallet = "wallet"
	// maxExtended is the largest size, in bytes, of an extended public key (xpub) together with its origin.
	maxExtended = 256
)

// Account holds the settings that are needed to derive addresses from a wallet's public key. Replicas only store them, and vault/wallet
// interprets them.
type Account struct {
	Chain Family `cbor:"1,keyasint,omitempty"`
	// Network names the network. It is set only if the family of blockchains has several networks, and no chain ids to tell them apart.
	Network string `cbor:"2,keyasint,omitempty"`
	// Script is the type of the wallet's addresses. It is set only if the family of blockchains has several types.
	Script string `cbor:"3,keyasint,omitempty"`
	// Extended is the extended public key (xpub) of an HD wallet, together with its origin.
	Extended string `cbor:"4,keyasint,omitempty"`
	Address  string `cbor:"5,keyasint,omitempty"` // the wallet's first address

	// Multisig reports that the wallet's addresses come from WalletRules.Descriptor. Such a wallet has no addresses until its rules have a
	// descriptor.
	Multisig bool `cbor:"100,keyasint,omitempty" level:"3"`
}

// HD reports whether the wallet is hierarchical deterministic, which means that it derives a range of addresses from one key.
func (a Account) HD() bool { return a.Extended != "" }

// NewWallet is the part of a CreateKey command that makes the new key a wallet.
type NewWallet struct {
	Account Account     `cbor:"1,keyasint,omitzero"`
	Rules   WalletRules `cbor:"2,keyasint,omitzero"`
}

// Wallet is the record that a wallet has in addition to its key.
type Wallet struct {
	Key      KeyName     `cbor:"1,keyasint,omitempty" level:"2"`
	Account  Account     `cbor:"2,keyasint,omitzero" level:"2"`
	Rules    WalletRules `cbor:"3,keyasint,omitzero" level:"2"`
	Created  uint64      `cbor:"4,keyasint,omitempty" level:"2"` // the log index of the wallet's creation
	Revision uint64      `cbor:"5,keyasint,omitempty" level:"2"` // the log index at which Rules was last set
	BackedUp bool        `cbor:"6,keyasint,omitempty" level:"2"`
	// Epoch is the cluster's epoch at the time when the wallet was created or last released. Every restore or recovery starts a new epoch,
	// in which the record of the wallet's spending may be incomplete.
	Epoch      uint32 `cbor:"7,keyasint,omitempty" level:"2"`
	ReleasedAt Time   `cbor:"8,keyasint,omitempty" level:"2"`

	// Rescue is the rescue that was opened for the wallet, or nil. It stays set after it has expired, so use RescueAt to get a rescue that
	// is still open.
	Rescue *OpenRescue `cbor:"20,keyasint,omitempty" level:"3"`
	// Widest remembers how many addresses the wallet had before its range was reduced. It is the largest value from which a change of rules
	// has lowered Rules.Addresses.
	Widest uint32 `cbor:"21,keyasint,omitempty" level:"3"`

	// Narrowed is the log index at which one of the wallet's address lists was last tightened.
	Narrowed uint64 `cbor:"22,keyasint,omitempty" level:"3"`
	// Refused holds the refused requests that count towards stopping the wallet: see CountRefusal.
	Refused []refusedRequest `cbor:"23,keyasint,omitempty" level:"3"`
	// Stopped reports that the wallet was stopped after too many refused requests. ReleaseWallet clears it.
	Stopped bool `cbor:"24,keyasint,omitempty" level:"3"`

	// Completed is the log index at which a multisig wallet got its descriptor. It is set only if that happened after the wallet's
	// creation.
	Completed uint64 `cbor:"100,keyasint,omitempty" level:"3"`
}

// LastRestrictionIndex returns the log index of the latest change that may have made the wallet stricter. That is a change of its rules, or
// the tightening of one of its address lists.
func (w *Wallet) LastRestrictionIndex() uint64 { return max(w.Revision, w.Narrowed) }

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

// All yields the wallets whose names sort after the given name, in order of name. Pass "" to get every wallet.
func (ws Wallets) All(after KeyName) iter.Seq[*Wallet] {
	return func(yield func(*Wallet) bool) {
		ws.state.wallets.Ascend(after, func(name KeyName, w *Wallet) bool { return name == after || yield(w) })
	}
}

// Held reports whether a wallet is blocked after a restore or a recovery, until its approvers release it. Every restore and recovery holds
// every wallet. Custodians can vouch that no revocation was lost, but they can hardly vouch that no record of a signature was lost.
func (ws Wallets) Held(w *Wallet) bool { return w.Epoch != ws.state.cluster.Epoch }

// approvalRule converts a wallet's setting for its approvers into an approval rule.
func (ws Wallets) approvalRule(a Approvers) Approval {
	roster, _ := ws.state.Roster()
	rule := Approval{Operation: approveWallet, Quorum: cmp.Or(a.Count, roster.Threshold), Passkeys: a.Passkeys}
	if a.group() != CustodiansGroup {
		rule.Groups = []string{a.Group}
	}
	return rule
}

// Approvers lists the members of the group that approves a wallet's requests. It returns nil if the named key is not a wallet.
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

// approvalRules lists the approval rules of all wallets. Wallets with the same approvers contribute one rule.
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

// permitRescue decides whether a wallet in the given state may sign a rescue, which moves its funds to safety. A compromised or deactivated
// wallet may, because its funds must still be able to leave it.
//
// A suspended wallet may not. If it is reported as compromised after the suspension, it may sign a rescue again, because a compromised
// version can never be resumed.
func (a *attempt) permitRescue(state KeyState) Permission {
	switch state {
	case StateCompromised, StateDeactivated:
		return allowUse()
	case StateActive:
		return denyUse(CodeState, "the wallet is active, so its rules decide what it signs")
	}
	return denyUse(CodeState, "the wallet is %s and signs nothing; %s", state, remedy(state))
}

// SigningAction returns the action under which a wallet's key signs now: OpSignRescue if the key is compromised or deactivated, and
// otherwise OpSignTransfer.
func (k *Key) SigningAction() Action {
	if state := k.PrimaryVersion().State; state == StateCompromised || state == StateDeactivated {
		return OpSignRescue
	}
	return OpSignTransfer
}

func (k Key) errWalletRotation() error {
	return invalid("key %s is a wallet and never rotates, because a new version would have another address: create another wallet", k.Name)
}

// check validates a new wallet. It refuses a key that is unsuitable for a wallet, and a key that could be used without the wallet's rules,
// such as an exportable key.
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

// add stores the Wallet record for the new key k, and marks k as never exportable. It does nothing if n is nil.
func (n *NewWallet) add(x *execution, k *Key) {
	if n == nil {
		return
	}
	k.NeverExportable = true
	x.state.wallets.Set(k.Name, &Wallet{
		Key: k.Name, Account: n.Account, Rules: n.Rules, Created: x.index, Revision: x.index, Epoch: x.state.cluster.Epoch,
	})
}

// detail returns the description of the wallet for the event that records the key's creation. It returns "" if n is nil.
func (n *NewWallet) detail() string {
	if n == nil {
		return ""
	}
	return fmt.Sprintf(" wallet=%s address=%s rules=%s", n.Account.Chain, n.Account.Address, n.Rules.hash())
}

// requested returns the new wallet as approvers see it. It leaves out the fields that depend on the key material, because a node generates
// new material for each attempt to run the command.
func (n *NewWallet) requested() *NewWallet {
	if n == nil {
		return nil
	}
	return &NewWallet{Account: Account{Chain: n.Account.Chain, Network: n.Account.Network, Script: n.Account.Script}, Rules: n.Rules}
}

func (r *WalletRules) hash() string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(must(encoding.Marshal(r))))
}

// requireEmptyWalletApproval requires the approval of a wallet's approvers before its destruction is scheduled. They must confirm that the
// wallet is empty, because no node can see its balance.
func (c ChangeKey) requireEmptyWalletApproval(x *execution, k Key) error {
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

// walletRecordID returns the id of a record that belongs to a wallet: the wallet's name, a space, and id. Key names never contain a space,
// so all ids of one wallet sort next to each other.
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
