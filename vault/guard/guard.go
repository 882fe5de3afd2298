package guard

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
	"github.com/conclave-vault/conclave/vault/policy"
)

// KeyUse is the key-use port of a token, on its way to a Guard. Whoever passes it on can use no key with it.
type KeyUse struct{ port keyuse.Port }

// KeysOf is for the composition root, which has the token.
func KeysOf(token keyuse.Port) KeyUse { return KeyUse{token} }

// Key is a working copy as Use lends it.
type Key = keyuse.Key

// Errors of a use.
var (
	// ErrNoLease: this node may not answer now; another one may.
	ErrNoLease = errors.New("this node holds no serving lease")
	// ErrUnavailable: the leader could not be asked whether a negative answer is true.
	ErrUnavailable = errors.New("the leader cannot be asked")
	// ErrNotFound: no such key or version; only for callers who may know.
	ErrNotFound = errors.New("not found")
	// ErrKeyState: the key's state or class forbids the operation.
	ErrKeyState = errors.New("the key's state forbids it")
	// ErrNeedsApproval: allowed only with a quorum.
	ErrNeedsApproval = errors.New("needs approval")
	// ErrNotForwarded: the class has fsm.UsageForwarded, and no receiver of this node takes the record.
	ErrNotForwarded = errors.New("the key's class demands that a receiver reads each use first")
	// ErrWrongKey: the operation does not fit the key's algorithm.
	ErrWrongKey = errors.New("the operation does not fit the key")
)

// Config of a Guard; every field is needed.
type Config struct {
	Keys  KeyUse
	Lease func() lease.Lease
	// Available is the longer lease for keys of classes with fsm.LeaseAvailable, WantAvailable asks for one; no such leases if nil.
	Available     func() lease.Lease
	WantAvailable func()
	// Elapsed and Now are the clocks by which this process asked for its fsm.Grace; nil: it uses none.
	Elapsed func() time.Duration
	Now     func() time.Time
	// Disputed reports whether nodes have different histories, and this one's may be wrong; nil: they never do.
	Disputed func() bool
	State    func() *fsm.State
	// Unsealed says whether this node may use its master under a state; hsm.ErrSealed if a seal order overtook it, ErrNoLease if it
	// was ordered to drain, or does not serve.
	Unsealed func(*fsm.State) error
	// CatchUp returns when this node has applied what the leader had committed when it was called.
	CatchUp func(context.Context) error
	// CacheKeys bounds the working copies kept open.
	CacheKeys int
	// Node and Boot are whose blocks of use budgets these are: this node, and its process.
	Node fsm.NodeID
	Boot string
	// Reserve proposes a reservation and returns when this node has applied it. nil: there are no budgets here.
	Reserve func(context.Context, fsm.ReserveUse) error
	// Background runs something soon, false if it cannot. nil: nothing is refilled before it is needed.
	Background func(func(context.Context)) bool
	// Except returns when the lifecycle log has a use that is an exception (fsm.Permission), applied here. nil: there are none here.
	Except func(context.Context, Request, Selected) error
	// Approve returns when the log has spent an approval for a use. nil: there are none here.
	Approve func(context.Context, policy.Principal, fsm.UseKey) error
	// Uses is where every use is recorded.
	Uses *usage.Log
	// Forwarded returns when a receiver of a class's uses has read the usage log below the record end, and fails if none works. nil: there are no receivers.
	Forwarded func(ctx context.Context, class string, end uint64) error
	// ClusterID goes into the binding of every wrapped key.
	ClusterID func() string
	// Logger is told of failed integrity checks; nil: nobody is.
	Logger *slog.Logger
}

// Guard checks and lends.
type Guard struct {
	cfg       Config
	cache     *cache
	decisions decisions
	ledger    *ledger
	fences    fences
	masters   masters
	integrity integrity

	graceEnded atomic.Bool
}

// New makes a guard.
func New(cfg Config) *Guard {
	if cfg.Available == nil {
		cfg.Available = func() lease.Lease { return lease.Lease{} }
	}
	if cfg.WantAvailable == nil {
		cfg.WantAvailable = func() {}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Guard{cfg: cfg, cache: newCache(cfg.CacheKeys), decisions: newDecisions(), ledger: newLedger(cfg.Node, cfg.Boot)}
	g.integrity.damaged = map[id]bool{}
	for use := range cfg.Uses.Before {
		g.ledger.remember(use)
	}
	return g
}

// exception is what a use is where the key's state forbids it to others.
var exception = fsm.ActionOf(fsm.RecordException{})

// Request says who wants to do what with which key.
type Request struct {
	Caller  policy.Principal
	Op      fsm.Action
	Name    fsm.KeyName
	Version fsm.Version // 0: the primary version
	Reason  string      // where a class asks for one
	Bytes   uint64      // what the operation is given, for use budgets
	Input   *Input      // nil: there is nothing for grants and approvers to look at
	// PartOf is the action that the caller asked for, if this is a step of it: the right is that one's.
	PartOf fsm.Action
	Rules  uint64 // the revision of the wallet's rules that allow the use; 0 for other keys
	// Trial marks a step of a search for the version that an input was made with. If the input does not verify, the step is neither
	// recorded nor charged. A search that finds no version must end with a use that is no trial.
	Trial bool
	// ProvesPossession marks a signature that a pre-active version may make. The use must sign only a statement about the version's
	// own public key, which the node has built.
	ProvesPossession bool

	count uint64 // of the uses of a Batch that it stands for; 0: it is one use
}

// Input is what one call gives to a key. The steps and tries of the call share it, and with it one approval.
type Input struct {
	Data      []byte // that an approval is bound to; nil for a plaintext
	Scheme    hsm.Scheme
	Context   map[string]string
	Bare      *[]byte     // the associated data of a ciphertext without a header; nil: it has one
	To        fsm.Version // of a rewrap; 0: the primary one
	Prehashed bool        // Data is a digest

	approved bool
}

// RewrapsTo is the version that a rewrap leads to; 0 for another use.
func (r Request) RewrapsTo(sel Selected) fsm.Version {
	if cmp.Or(r.PartOf, r.Op) != fsm.OpRewrap {
		return 0
	}
	return cmp.Or(r.Input.To, sel.Key.Primary)
}

// particulars are the fields of a Request that differ from call to call.
type particulars struct {
	bytes, count uint64
	input        *Input
	call         policy.Call
}

func (r *Request) particulars() particulars {
	return particulars{r.Bytes, r.count, r.Input, r.Caller.Call}
}

func (r Request) with(p particulars) Request {
	r.Bytes, r.count, r.Input, r.Caller.Call = p.bytes, p.count, p.input, p.call
	return r
}

// question is the request without its particulars.
func (r Request) question() Request { return r.with(particulars{}) }

// approve spends an approval, unless the call has done so.
func (g *Guard) approve(ctx context.Context, req Request, sel Selected) error {
	in := req.Input
	if in.approved || g.cfg.Approve == nil {
		return req.unapproved(&sel)
	}
	use := fsm.UseKey{Name: req.Name, Operation: cmp.Or(req.PartOf, req.Op), Version: sel.Version.Version, Bytes: req.Bytes, Scheme: string(in.Scheme), Reason: req.Reason}
	use.ToVersion = req.RewrapsTo(sel)
	if in.Bare != nil {
		use.Scheme = fmt.Sprintf("bare, with associated data of sha256:%x", sha256.Sum256(*in.Bare))
	}
	if req.Op == fsm.OpDecrypt { // the ciphertext fits one version, and several may be tried
		use.Version = 0
	}
	if sum := sha256.Sum256(in.Data); in.Prehashed {
		use.Digest = in.Data
	} else if in.Data != nil {
		use.SHA256 = sum[:]
	}
	for _, name := range slices.Sorted(maps.Keys(in.Context)) {
		use.Context = append(use.Context, fsm.Label{Name: name, Value: in.Context[name]})
	}
	err := g.cfg.Approve(ctx, req.Caller, use)
	in.approved = err == nil
	return err
}

// unapproved holds a result back if the key's class demands an approval that the call has not spent: the class was raised while it ran.
func (r *Request) unapproved(sel *Selected) error {
	if sel.approval && (r.Input == nil || !r.Input.approved) {
		return fmt.Errorf("%w: class %s demands it for each use", ErrNeedsApproval, sel.Key.Class)
	}
	return nil
}

// Selected is the version that a request was resolved to, and what a caller must be told about it.
type Selected struct {
	// Key and Version are the state's own records, and must not be modified. They are nil if the request was refused.
	Key     *fsm.Key
	Version *fsm.KeyVersion
	Warning string
	Index   uint64 // of the state that decided

	mode        fsm.LeaseMode // of the key's class in that state
	exception   bool          // only for who has that right, and only when it is logged
	approval    bool          // only when one was spent
	conditional bool          // a grant looked at this call
}

// Use lends a working copy to use, for one request, between the two checks. What use computed may leave the node only if Use
// returns nil. The returned Selected carries the index of the state that the deciding (second) check saw. An exception or an approval is in the lifecycle log before the working
// copy is lent.
func (g *Guard) Use(ctx context.Context, req Request, use func(context.Context, Key, Selected) error) (Selected, error) {
	var sel Selected
	if req.Input == nil {
		req.Input = new(Input)
	}
	if b, _ := ctx.Value(BatchKey).(*Batch); b != nil && b.last != nil {
		first := b.last.first
		if done, used := g.repeat(ctx, b, &req, use); done {
			return first.selected(), used
		}
	}
	err := g.settled(ctx, req, func() (err error) {
		sel, err = g.attempt(ctx, req, func(ctx context.Context, sel Selected) (used, err error) {
			if sel.exception {
				if err := g.cfg.Except(ctx, req, sel); err != nil {
					return nil, err
				}
			}
			if sel.approval {
				if err := g.approve(ctx, req, sel); err != nil {
					return nil, err
				}
			}
			return g.lend(ctx, sel, use)
		})
		return err
	})
	return sel, err
}

// Inspect decides about an operation that needs no private key, such as verifying with a public key. Whether the caller may ask,
// and what must be said of the version, are restrictions all the same: without a lease the answer waits for the leader.
func (g *Guard) Inspect(ctx context.Context, req Request) (Selected, error) {
	var sel Selected
	err := g.settled(ctx, req, func() (err error) {
		l := g.cfg.Lease()
		fenced := g.fences.block(req.Name)
		s := g.cfg.State()
		sel, err = g.decide(s, req)
		if fenced {
			return ErrFenced
		}
		if !s.Serves(g.cfg.Node, g.cfg.Boot) || !l.Valid() { // the leader waits only for nodes that serve, so the lease of another proves nothing
			return ErrNoLease
		}
		return err
	})
	if errors.Is(err, ErrNoLease) {
		sel, err = g.decideCurrent(ctx, req)
		g.refused(ctx, req, err)
	}
	return sel, err
}

// Local returns this node's state if a key can be shown from it: every change of the key that somebody was told of is in it. A class that rests on no
// lease has that for its keys' metadata too.
func (g *Guard) Local(name fsm.KeyName) (*fsm.State, bool) {
	l := g.cfg.Lease() // in the order of check
	fenced := g.fences.block(name)
	s := g.cfg.State()
	k := s.KeyRecord(name)
	ok := k != nil && !fenced && leaseMode(s, k.Class) != fsm.LeaseStrict && s.Serves(g.cfg.Node, g.cfg.Boot) && l.Valid()
	return s, ok
}

// decideCurrent decides from a state that is at least as new as the call.
func (g *Guard) decideCurrent(ctx context.Context, req Request) (Selected, error) {
	if g.cfg.Disputed != nil && g.cfg.Disputed() {
		return Selected{}, fmt.Errorf("%w: the nodes have different histories of events, and this one's may be wrong: see conclave log verify", ErrUnavailable)
	}
	if err := g.cfg.CatchUp(ctx); err != nil {
		return Selected{}, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return g.decide(g.cfg.State(), req)
}

// settled tries once; a negative answer is checked again after catching up with the leader. So is a fence: what it announced is committed.
// What is refused in the end is recorded.
func (g *Guard) settled(ctx context.Context, req Request, try func() error) (err error) {
	policy.Note(ctx, req.Op)
	defer func() { g.refused(ctx, req, err) }()
	err = try()
	if err == nil || (!negative(err) && !is(err, ErrFenced, hsm.ErrGeneration)) {
		return err
	}
	if e := g.cfg.CatchUp(ctx); e != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, e)
	}
	return try()
}

// forbidding are the refusals for what a key, its class or an order about it is. They are recorded, and asked again where this node may be behind.
var forbidding = []error{ErrKeyState, ErrNeedsApproval}

// Forbids reports whether an error is one of those.
func Forbids(err error) bool { return is(err, forbidding...) }

func is(err error, one ...error) bool {
	return slices.ContainsFunc(one, func(target error) bool { return errors.Is(err, target) })
}

// denies: it is the caller's identity, or rights.
func denies(err error) bool { return is(err, policy.ErrDenied, policy.ErrUnauthenticated) }

func negative(err error) bool {
	return Forbids(err) || denies(err) || is(err, ErrNotFound, ErrWrongKey)
}

// decide is a function of the state and the request alone.
func (g *Guard) decide(s *fsm.State, req Request) (Selected, error) {
	on := s.OfKey(req.Name)
	k := on.Key
	if req.Input != nil {
		on.Context = req.Input.Context
	}
	conditional, err := policy.Decide(s, req.Caller, cmp.Or(req.PartOf, req.Op), on)
	if err != nil {
		return Selected{}, err
	}
	if k == nil {
		return Selected{}, fmt.Errorf("%w: there is no key %q", ErrNotFound, req.Name)
	}
	if !keyops.Fits(req.Op, k.Algorithm) {
		return Selected{}, fmt.Errorf("%w: you cannot %s with a key for %s", ErrWrongKey, req.Op.Verb(), k.Algorithm)
	}
	v := k.VersionRecord(cmp.Or(req.Version, k.Primary))
	if v == nil {
		return Selected{}, fmt.Errorf("%w: key %q has no version %d", ErrNotFound, req.Name, req.Version)
	}
	p := req.checkTrust(s, k, v, req.permit(s, k, v))
	if !p.Allowed {
		return Selected{}, refusal(p, *k, *v)
	}
	if err := req.checkWalletRulesUnchanged(s); err != nil {
		return Selected{}, err
	}
	if p.Exception && (g.cfg.Except == nil || policy.Authorize(s, req.Caller, exception, on) != nil) {
		return Selected{}, fmt.Errorf("%w: %s version %d is %s, and %s takes the role administrator, or a grant of %s", ErrKeyState, k.Name, v.Version, v.State, req.Op.Verb(), exception)
	}
	return Selected{Key: k, Version: v, Warning: p.Warning, Index: s.Applied(), mode: leaseMode(s, k.Class), exception: p.Exception, approval: p.Approval, conditional: conditional}, nil
}

func refusal(p fsm.Permission, k fsm.Key, v fsm.KeyVersion) error {
	kind := ErrKeyState
	if p.Code == fsm.CodeUnsupported {
		kind = ErrWrongKey
	}
	return &VersionError{Err: kind, Key: k.Name, Version: v.Version, Why: p.Message}
}

// VersionError reports that a key version does not permit a use.
type VersionError struct {
	Err     error // a sentinel, such as ErrKeyState
	Key     fsm.KeyName
	Version fsm.Version
	Why     string
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("%v: %s version %d: %s", e.Err, e.Key, e.Version, e.Why)
}
func (e *VersionError) Unwrap() error { return e.Err }

// Wrapped puts a catalog version into the form that tokens take, with its whole binding.
func Wrapped(clusterID string, k fsm.Key, v fsm.KeyVersion) hsm.WrappedKey {
	return hsm.WrappedKey{
		Binding: hsm.Binding{
			ClusterID: clusterID, KeyID: string(k.ID), Version: uint32(v.Version), Algorithm: hsm.Algorithm(k.Algorithm),
			Generation: v.Generation, PublicKey: v.PublicKey, Exportable: v.Exportable,
		},
		Blob: v.Blob, MAC: v.MAC,
	}
}

// Opens unwraps a key of a state that nobody serves, and gives it back unused. Only that shows that a backup is of use.
func Opens(ctx context.Context, keys KeyUse, k hsm.WrappedKey) error {
	opened, err := keys.port.Open(ctx, k)
	if err != nil {
		return err
	}
	opened.Release()
	return nil
}

// Purge drops every working copy, as after a seal.
func (g *Guard) Purge() { g.cache.purge(func(id) bool { return true }) }

// Forget drops the working copies that a new state forbids for good.
func (g *Guard) Forget(s *fsm.State) {
	g.cache.purge(func(i id) bool {
		k, found := s.KeyByID(i.key)
		if !found {
			return true
		}
		v, found := k.Version(i.version)
		return !found || v.State >= fsm.StateDestroyScheduled
	})
}
