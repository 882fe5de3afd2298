package wallet

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Keeper serves the wallets of one node.
type Keeper struct {
	plane *control.Plane
	log   replicatedLog
	guard *guard.Guard

	mu       sync.Mutex
	accounts map[fsm.KeyName]cachedAccount

	backup    atomic.Uint64 // index of the latest backup of this node's that the state knows of, as far as wallets need it
	reporting atomic.Bool
}

// replicatedLog is the part of the plane by which Sign decides. A simulation implements it in virtual time, so that days can pass.
type replicatedLog interface {
	State() *fsm.State
	Current(context.Context) (*fsm.State, error)
	WriteRepeatable(context.Context, policy.Principal, fsm.Command) (fsm.Result, error)
}

// cachedAccount is valid for one revision of a wallet's rules, which declare the range of addresses.
type cachedAccount struct {
	account
	revision uint64
}

// New makes a keeper.
func New(plane *control.Plane, g *guard.Guard) *Keeper {
	return &Keeper{plane: plane, log: plane, guard: g, accounts: map[fsm.KeyName]cachedAccount{}}
}

// Wallet is a wallet as one state has it.
type Wallet struct {
	*fsm.Wallet
	Key   *fsm.Key
	State *fsm.State
}

// Warnings are what anyone who is about to pay to the wallet must know.
func (w Wallet) Warnings() (all []string) {
	switch {
	case w.AwaitsDescriptor():
		all = append(all, w.WhyIncomplete())
	case !w.BackedUp && w.Completed != 0:
		all = append(all, "the descriptor of wallet "+string(w.Key.Name)+" is in no backup yet, and its funds cannot be spent without it. "+
			"Before you pay to it, run: conclave backup save FILE")
	case !w.BackedUp:
		all = append(all, "wallet "+string(w.Key.Name)+" is in no backup yet: if the cluster is lost, so are its funds. "+
			"Before you pay to it, run: conclave backup save FILE")
	}
	if state := w.Key.PrimaryVersion().State; state != fsm.StateActive {
		all = append(all, fmt.Sprintf("wallet %s is %s: do not pay to it", w.Key.Name, state))
	}
	return all
}

// CheckReceives refuses a wallet that can no longer spend under its rules, so that nobody hands out its address for a deposit.
func (w Wallet) CheckReceives() error {
	state := w.Key.PrimaryVersion().State
	if w.Key.SigningAction() != fsm.OpSignRescue && state != fsm.StateDestroyScheduled {
		return nil
	}
	return fmt.Errorf("%w: wallet %s is %s, so nobody should pay to it; if you need its addresses to move the funds, pass --for-rescue "+
		"(for_rescue in the API)", guard.ErrKeyState, w.Key.Name, state)
}

// shortPeriod is the least that is not taken for a mistake.
const shortPeriod = time.Hour

// Cautions are the Warnings, and what those who run the wallet must know.
func (w Wallet) Cautions() []string {
	all := append(w.Warnings(), rulesWarnings(w.State, w.Account, &w.Rules)...)
	if w.RescueAt(w.State.Time()) != nil {
		all = append(all, leftBehind(w.Wallet)...)
	}
	if w.Stopped {
		all = append(all, w.WhyStopped()+". Its approvers can release it: "+
			suggest.Command("conclave wallet release %s", string(w.Key.Name)))
	}
	if period := w.Rules.Period; period < shortPeriod {
		n, unit := period.Seconds(), "second"
		if period%time.Minute == 0 {
			n, unit = period.Minutes(), "minute"
		}
		if n != 1 {
			unit += "s"
		}
		all = append(all, fmt.Sprintf("the period of wallet %s is %g %s, so it can spend each limit %d times a day. "+
			"In a period, m means minutes: write a month as 30d", w.Key.Name, n, unit, 24*time.Hour/period))
	}
	return all
}

// Pending lists the ids of the open requests for the wallet's transfers, the oldest first.
func (w Wallet) Pending() (ids []string) {
	for _, r := range w.State.Approvals().Requests() {
		if !r.Open(w.State.Time()) {
			continue
		}
		if c, err := fsm.DecodeCommand(r.Command); err == nil && fsm.KeyOf(c) == w.Key.Name && fsm.DeedOf(c).Action.Granted() == fsm.OpSign {
			ids = append(ids, r.ID())
		}
	}
	return ids
}

// find returns a wallet to a caller who may do something with it.
func find(s *fsm.State, c policy.Principal, action fsm.Action, name fsm.KeyName) (Wallet, error) {
	on := s.OfKey(name)
	if err := policy.Authorize(s, c, action, on); err != nil {
		return Wallet{}, err
	}
	w := Wallet{s.Wallets().Of(name), on.Key, s}
	switch {
	case w.Key == nil:
		return w, fmt.Errorf("%w: there is no wallet %.80q; see conclave wallet list", guard.ErrNotFound, name)
	case w.Key.Destroyed():
		return w, fmt.Errorf("%w: key %s is destroyed", guard.ErrKeyState, name)
	case w.Wallet == nil:
		return w, fmt.Errorf("%w: key %s is not a wallet; see conclave wallet create", guard.ErrWrongKey, name)
	}
	return w, nil
}

func (k *Keeper) account(w Wallet) (account, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if cached := k.accounts[w.Key.Name]; cached.revision == w.Revision {
		return cached.account, nil
	}
	public := w.Key.PrimaryVersion().PublicKey
	if len(public) == 0 {
		return account{}, fmt.Errorf("%w: wallet %s is being destroyed", guard.ErrKeyState, w.Key.Name)
	}
	a, err := openAccount(w.Account, public, w.AddressCount(), w.Rules.Descriptor)
	if err = cmp.Or(k.plane.CheckKey(w.Key.Name), err); err != nil { // a damaged public key gives addresses that nobody can spend from
		return account{}, err
	}
	if len(k.accounts) >= fsm.MaxWallets { // some are of wallets that were destroyed
		clear(k.accounts)
	}
	k.accounts[w.Key.Name] = cachedAccount{a, w.Revision}
	return a, nil
}

// present is the leader's state at the present time. The log's time stands still while the cluster is idle, and windows do not.
func (k *Keeper) present(ctx context.Context) (*fsm.State, error) {
	s, err := k.log.Current(ctx)
	if err != nil {
		return nil, err
	}
	now, sure := k.plane.Clock.Known()
	if !sure {
		now = k.plane.Clock.Agreed(ctx)
	}
	return s.At(fsm.TimeOf(now)), nil
}

// Get shows a wallet to anyone who may read its key.
func (k *Keeper) Get(ctx context.Context, c policy.Principal, name fsm.KeyName) (Wallet, error) {
	policy.Note(ctx, fsm.ReadKey)
	s, err := k.present(ctx)
	if err != nil {
		return Wallet{}, err
	}
	return find(s, c, fsm.ReadKey, name)
}

// Written returns a wallet that the caller has just created or changed.
func (k *Keeper) Written(ctx context.Context, name fsm.KeyName) (Wallet, error) {
	s, err := k.present(ctx)
	if err != nil {
		return Wallet{}, err
	}
	w := Wallet{s.Wallets().Of(name), s.KeyRecord(name), s}
	if w.Wallet == nil {
		return w, fmt.Errorf("%w: wallet %s has been destroyed since", guard.ErrKeyState, name)
	}
	return w, nil
}

// List returns a page of the wallets that a caller may read, or sign with, after a name.
func (k *Keeper) List(ctx context.Context, c policy.Principal, signable bool, after string, size int) (page Page, err error) {
	policy.Note(ctx, fsm.ListKeys)
	if size, err = control.PageSize(size); err != nil {
		return page, err
	}
	s, err := k.present(ctx)
	if err == nil {
		err = policy.Authorize(s, c, fsm.ListKeys, fsm.Resource{})
	}
	if err != nil {
		return page, err
	}
	action := fsm.ReadKey
	if page.Index = s.Applied(); signable {
		action = fsm.OpSignTransfer
	}
	for one := range s.Wallets().All(fsm.KeyName(after)) {
		w, err := find(s, c, action, one.Key)
		if err != nil {
			continue
		}
		if len(page.Wallets) == size {
			page.Next = string(page.Wallets[size-1].Key.Name)
			break
		}
		page.Wallets = append(page.Wallets, w)
	}
	return page, nil
}

// Page is a part of the list of wallets. Next is empty on the last one.
type Page struct {
	Wallets []Wallet
	Next    string
	Index   uint64
}

// Address derives one of a wallet's addresses. Like a public key, it comes from this node's own state where that is up to date.
func (k *Keeper) Address(ctx context.Context, c policy.Principal, name fsm.KeyName, path string) (Address, Wallet, error) {
	policy.Note(ctx, fsm.ReadKey)
	s, local := k.plane.Local(name)
	w, err := find(s, c, fsm.ReadKey, name)
	if !local || err != nil || !w.BackedUp || w.AwaitsDescriptor() { // the record of a backup has no barrier
		w, err = k.Get(ctx, c, name)
	}
	if err != nil {
		return Address{}, w, err
	}
	a, err := k.account(w)
	if err != nil {
		return Address{}, w, err
	}
	found, err := a.address(path)
	return found, w, err
}

// SetRules replaces a wallet's rules, and returns when no node signs under the old ones.
func (k *Keeper) SetRules(ctx context.Context, c policy.Principal, id fsm.RequestID, set fsm.SetWalletRules) (Wallet, error) {
	policy.Note(ctx, fsm.ActionOf(set))
	s, err := k.plane.Current(ctx)
	if err != nil {
		return Wallet{}, err
	}
	w, err := find(s, c, fsm.ActionOf(set), set.Name)
	if err != nil {
		return w, err
	}
	if set.Rules, err = NormalRules(w.Account, set.Rules); err != nil {
		return w, err
	}
	if set.Rules.Rescue != w.Rules.Rescue { // a wallet that has an unsafe one must still be able to tighten its rules
		if err := checkRescueAddress(s, w.Account, &set.Rules); err != nil {
			return w, err
		}
	}
	if set.Address, err = k.firstAddress(w, set.Rules.Descriptor); err != nil {
		return w, err
	}
	return k.Order(ctx, c, id, set)
}

// firstAddress is that of a wallet with a descriptor, which must have the wallet's key; empty without a descriptor.
func (k *Keeper) firstAddress(w Wallet, descriptor string) (string, error) {
	if descriptor == "" {
		return "", nil
	}
	a, err := k.account(w)
	if err != nil {
		return "", err
	}
	if a.Account, err = chain.Joined(a.Account, descriptor); err != nil {
		return "", explained(err)
	}
	first, err := a.address("")
	return first.Address, err
}

// Order has a command change one wallet, and returns the wallet after it.
func (k *Keeper) Order(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.Command) (Wallet, error) {
	if _, err := k.plane.Order(ctx, c, id, cmd); err != nil {
		return Wallet{}, withWarnings(err, func() []string { return commandWarnings(k.plane.State(), cmd) })
	}
	return k.Written(ctx, fsm.KeyOf(cmd))
}
