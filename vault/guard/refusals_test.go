package guard_test

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

var errInjected = errors.New("an injected failure")

// serving is a node that the state knows as unsealed, with the key "aes". Its request is one to decrypt with that key.
type serving struct {
	*counted
	cfg *guard.Config
	req guard.Request
}

func newServing(t *testing.T) *serving {
	t.Helper()
	n := newNode(t)
	n.create("aes", hsm.AES256GCM, "bob")
	s := &serving{counted: n.counting(t), req: guard.Request{Caller: n.admin, Op: fsm.OpDecrypt, Name: "aes"}}
	s.cfg = n.guard.Config()
	s.cfg.Except = func(context.Context, guard.Request, guard.Selected) error { return nil }
	s.cfg.Approve = func(context.Context, policy.Principal, fsm.UseKey) error { return nil }
	s.cfg.Forwarded = func(context.Context, string, uint64) error { return nil }
	return s
}

// try makes the request, and reports whether the key was lent.
func (s *serving) try(ctx context.Context) (lent bool, err error) {
	_, err = s.guard.Use(ctx, s.req, func(context.Context, guard.Key, guard.Selected) error {
		lent = true
		if s.between != nil {
			s.between()
		}
		return nil
	})
	return lent, err
}

// class creates a variant of the standard class.
func (s *serving) class(name string, change func(*fsm.Class)) string {
	class, _ := s.machine.State().Classes().Get(fsm.ClassStandard)
	class.Name = name
	class.Revision = 0
	change(&class)
	s.apply(fsm.CreateClass{Class: class})
	return name
}

func (s *serving) raise(name string, change func(*fsm.Class)) {
	s.apply(fsm.SetKeyClass{Name: s.req.Name, Class: s.class(name, change)})
}

func (s *serving) needApproval() {
	s.raise("approved", func(c *fsm.Class) { c.Approvals = []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 1}} })
}

func (s *serving) needException() {
	s.apply(fsm.ChangeKey{Name: s.req.Name, Action: fsm.ActionCompromise, Reason: "test"})
	s.req.Reason = "to encrypt the data again"
}

func (s *serving) needLeader() {
	s.raise("confirmed", func(c *fsm.Class) { c.Lease = fsm.LeaseStrict })
}
func (s *serving) needDisk() {
	s.raise("durable", func(c *fsm.Class) { c.UsageLog = fsm.UsageDurable })
}
func (s *serving) needReceiver() {
	s.raise("watched", func(c *fsm.Class) { c.UsageLog = fsm.UsageForwarded })
}
func (s *serving) loseLeader()   { s.cfg.CatchUp = func(context.Context) error { return errInjected } }
func (s *serving) loseLease()    { s.clock.advance(lease.Default().D) }
func (s *serving) loseReceiver() { s.cfg.Forwarded = nil }
func (s *serving) dispute()      { s.cfg.Disputed = func() bool { return true } }
func (s *serving) seal()         { s.cfg.Unsealed = func(*fsm.State) error { return hsm.ErrSealed } }
func (s *serving) nothing()      {}

// Each request succeeds once, and is refused after one change, also if it is the next item of a batch.
func TestWhatKeepsAKeyFromBeingLent(t *testing.T) {
	for name, c := range map[string]struct {
		prepare, change func(*serving)
		want            error
	}{
		"an absent version":              {(*serving).nothing, func(s *serving) { s.req.Version = 2 }, guard.ErrNotFound},
		"a suspension":                   {(*serving).nothing, func(s *serving) { s.suspend("aes") }, guard.ErrKeyState},
		"no receiver":                    {(*serving).needReceiver, (*serving).loseReceiver, guard.ErrNotForwarded},
		"an exception without the right": {(*serving).needException, func(s *serving) { s.req.Caller = s.bob }, guard.ErrKeyState},
		"an exception without a log":     {(*serving).needException, func(s *serving) { s.cfg.Except = nil }, guard.ErrKeyState},
		"an exception that is not logged": {(*serving).needException, func(s *serving) {
			s.cfg.Except = func(context.Context, guard.Request, guard.Selected) error { return errInjected }
		}, errInjected},
		"an approval without a log": {(*serving).needApproval, func(s *serving) { s.cfg.Approve = nil }, guard.ErrNeedsApproval},
		"a refused approval": {(*serving).needApproval, func(s *serving) {
			s.cfg.Approve = func(context.Context, policy.Principal, fsm.UseKey) error { return guard.ErrNeedsApproval }
		}, guard.ErrNeedsApproval},
		"a spent usage limit": {func(s *serving) {
			s.apply(fsm.SetBudget{Name: "aes", Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 1}}})
			s.apply(fsm.CompleteBarrier{Restriction: s.machine.State().Barriers().Last()})
		}, (*serving).nothing, errSpent},
		"an address outside the grant": {func(s *serving) {
			rule := fsm.Rule{Who: "eve", Actions: []string{string(fsm.OpDecrypt)}, Scope: "aes", From: []string{"192.0.2.0/24"}}
			s.apply(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
			s.req.Caller = s.eve
			s.req.Caller.Call.From = netip.MustParseAddr("192.0.2.1")
		}, func(s *serving) { s.req.Caller.Call.From = netip.MustParseAddr("198.51.100.1") }, policy.ErrDenied},
		"a key that does not unwrap": {(*serving).nothing, func(s *serving) {
			s.replaceMaster(hsm.ErrWrappedKey)
		}, hsm.ErrWrappedKey},
		"a key of another master": {(*serving).nothing, func(s *serving) {
			s.replaceMaster(hsm.ErrGeneration)
		}, guard.ErrNoLease},
		"other rules of a wallet": {(*serving).useWallet, func(s *serving) { s.req.Rules-- }, guard.ErrRulesChanged},
		"rules without a wallet":  {(*serving).nothing, func(s *serving) { s.req.Rules = 1 }, guard.ErrRulesChanged},
	} {
		for mode, batch := range map[string]*guard.Batch{"alone": nil, "in a batch": {}} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				s := newServing(t)
				s.log.AllowCounts(true)
				ctx := context.WithValue(t.Context(), guard.BatchKey, batch)
				c.prepare(s)
				if lent, err := s.try(ctx); !lent || err != nil {
					t.Fatalf("before the change: lent %t, %v", lent, err)
				}
				c.change(s)
				if lent, err := s.try(ctx); lent || !errors.Is(err, c.want) {
					t.Errorf("after the change: lent %t, %v; want %v", lent, err, c.want)
				}
			})
		}
	}
}

// useWallet makes the request one for a signature that a wallet's rules have allowed.
func (s *serving) useWallet() {
	key := s.newKey("hot", hsm.Algorithm("ecdsa-secp256k1"), "")
	s.apply(fsm.ChangeGroup{Name: "treasury", Add: []fsm.Member{
		{Who: "bob", Origin: s.bob.Serial}, {Who: "eve", Origin: s.eve.Serial},
	}})
	approvers := fsm.Approvers{Group: "treasury", Count: 1}
	key.Wallet = &fsm.NewWallet{
		Account: fsm.Account{Chain: fsm.Ethereum, Address: "0x" + strings.Repeat("1", 40)},
		Rules: fsm.WalletRules{Period: 24 * time.Hour, Approvers: approvers, Chains: []fsm.ChainRules{{
			ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "0.02", PerPeriod: "1"},
			Limits: []fsm.Limit{{Asset: "ETH", To: []string{fsm.ToAny}, PerPeriod: "20"}},
		}}},
	}
	s.apply(key)
	s.req = guard.Request{Caller: s.admin, Op: fsm.OpSignTransfer, Name: "hot", Rules: s.index}
}

// failingRewrap is a former master key whose keys cannot be rewrapped.
type failingRewrap struct{ err error }

func (f failingRewrap) Rewrap(_ context.Context, k hsm.WrappedKey) (hsm.WrappedKey, error) {
	return k, f.err
}
func (failingRewrap) End() {}

func (n *node) replaceMaster(failure error) {
	n.t.Helper()
	if err := n.guard.ReplaceMaster(1, func() (hsm.Rewrapping, error) { return failingRewrap{failure}, nil }); err != nil {
		n.t.Fatal(err)
	}
}

// Each request succeeds once. The next one is overtaken by a change while the HSM works.
func TestWhatWithholdsAResult(t *testing.T) {
	for name, c := range map[string]struct {
		prepare, change func(*serving)
		want            error
	}{
		"the class becomes strict": {(*serving).loseLeader, (*serving).needLeader, guard.ErrUnavailable},
		"a seal in a strict class": {(*serving).needLeader, (*serving).seal, hsm.ErrSealed},
		"a durable class begins to forward": {
			func(s *serving) { s.needDisk(); s.loseReceiver() }, (*serving).needReceiver, guard.ErrNotForwarded,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServing(t)
			c.prepare(s)
			_, err := s.try(t.Context())
			want(t, err, nil)
			s.between = sync.OnceFunc(func() { c.change(s) })
			_, err = s.try(t.Context())
			want(t, err, c.want)
		})
	}
}

func TestAResultStaysIfItsDurableRecordIsNotConfirmed(t *testing.T) {
	s := newServing(t)
	s.needDisk()
	_, err := s.try(t.Context())
	want(t, err, nil)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.between = cancel
	stalled := func() { <-t.Context().Done() }
	s.syncing.Store(&stalled)
	_, err = s.try(ctx)
	want(t, err, context.Canceled)
}

func TestAnOfflineLeaseCoversOnlyPlainDecryption(t *testing.T) {
	for name, change := range map[string]func(*serving){
		"encryption":             func(s *serving) { s.req.Op = fsm.OpEncrypt },
		"a step of a rewrap":     func(s *serving) { s.req.PartOf = fsm.OpRewrap },
		"an exception":           (*serving).needException,
		"a caller whom it omits": func(s *serving) { s.req.Caller = s.bob },
		"a suspended key":        func(s *serving) { s.suspend("offline") },
		"a sealed node":          (*serving).seal,
		"a disputed history":     (*serving).dispute,
		"a released lease":       func(s *serving) { s.guard.EndGrace() },
		"no clock":               func(s *serving) { s.cfg.Elapsed = nil },
		"expiry by elapsed time": func(s *serving) { s.clock.advance(time.Hour) },
		"expiry by wall clock":   func(s *serving) { s.cfg.Now = func() time.Time { return time.Now().Add(time.Hour) } },
	} {
		t.Run(name, func(t *testing.T) {
			s := newServing(t)
			key := s.newKey("offline", hsm.AES256GCM, "bob")
			key.Class = s.class("offline", func(c *fsm.Class) {
				c.DecryptWithoutQuorum = time.Hour
				c.DecryptWithoutQuorumFor = []fsm.Who{fsm.WhoOf(s.admin.ID)}
			})
			s.apply(key)
			s.apply(fsm.TakeGrace{Node: "n1", Boot: "boot", Asked: s.clock.Now(), AskedAt: fsm.TimeOf(time.Now())})
			s.req.Name = key.Name
			s.cfg.Elapsed = s.clock.Now
			s.cfg.Now = time.Now
			s.loseLease()
			_, err := s.try(t.Context())
			want(t, err, nil)
			change(s)
			_, err = s.try(t.Context())
			want(t, err, guard.ErrNoLease)
		})
	}
}

func TestWhenANodeAnswersFromItsOwnState(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*serving)
		local   bool
		inspect error
	}{
		"a serving node":  {(*serving).nothing, true, nil},
		"a strict class":  {(*serving).needLeader, false, nil},
		"an absent key":   {func(s *serving) { s.req.Name = "absent" }, false, guard.ErrUnavailable},
		"a fence":         {func(s *serving) { _ = s.guard.Fence("aes", s.index+1) }, false, guard.ErrUnavailable},
		"another process": {func(s *serving) { s.cfg.Boot = "earlier" }, false, guard.ErrUnavailable},
		"no lease":        {(*serving).loseLease, false, guard.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServing(t)
			s.loseLeader()
			c.change(s)
			if _, local := s.guard.Local(s.req.Name); local != c.local {
				t.Errorf("the key can be shown from this node's state: %t", local)
			}
			_, err := s.guard.Inspect(t.Context(), s.req)
			want(t, err, c.inspect)
		})
	}
}

func TestADisputedNodeInspectsNothingWithoutALease(t *testing.T) {
	s := newServing(t)
	s.loseLease()
	_, err := s.guard.Inspect(t.Context(), s.req)
	want(t, err, nil)
	s.dispute()
	_, err = s.guard.Inspect(t.Context(), s.req)
	want(t, err, guard.ErrUnavailable)
}

func TestOnlyAnUnsealedNodeWithALeaseServes(t *testing.T) {
	for refusal, change := range map[error]func(*serving){
		nil: (*serving).nothing, guard.ErrNoLease: (*serving).loseLease, hsm.ErrSealed: (*serving).seal,
	} {
		s := newServing(t)
		s.cfg.Available = s.cfg.Lease
		change(s)
		if got := s.guard.ServesAvailable(); got != (refusal == nil) {
			t.Errorf("%v: the node serves available classes: %t", refusal, got)
		}
		e := &exit{}
		want(t, s.guard.Passes(context.WithValue(t.Context(), guard.ExitKey, e), s.req), refusal)
		if left := e.last != (guard.Released{}); left != (refusal == nil) {
			t.Errorf("%v: another node's result has left: %t", refusal, left)
		}
	}
}

func TestAPassingResultStopsAtANewApprovalRule(t *testing.T) {
	s := newServing(t)
	e := &exit{}
	want(t, s.guard.Passes(context.WithValue(t.Context(), guard.ExitKey, e), s.req), nil)
	want(t, e.last.Again(), nil)
	s.needApproval()
	want(t, e.last.Again(), guard.ErrNeedsApproval)
}

func TestABatchRecordsEachOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		counts   bool
		answers  []error // of the HSM, in order
		results  []error // of the items
		recorded []usage.Outcome
	}{
		"equal uses":           {true, []error{nil, nil}, []error{nil, nil}, []usage.Outcome{usage.Done}},
		"a log without counts": {false, []error{nil, nil}, []error{nil, nil}, []usage.Outcome{usage.Done, usage.Done}},
		"a dropped copy":       {true, []error{nil, hsm.ErrHandle, nil}, []error{nil, nil}, []usage.Outcome{usage.Done}},
		"a bad input last": {
			true, []error{nil, hsm.ErrVerify}, []error{nil, hsm.ErrVerify}, []usage.Outcome{usage.Done, usage.NotVerified},
		},
		"a bad input first": {
			true, []error{hsm.ErrVerify, nil}, []error{hsm.ErrVerify, nil}, []usage.Outcome{usage.NotVerified, usage.Done},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServing(t)
			s.needDisk()
			s.log.AllowCounts(c.counts)
			batch := &guard.Batch{}
			ctx := context.WithValue(t.Context(), guard.BatchKey, batch)
			calls := 0
			for item, result := range c.results {
				batch.Item = item
				_, err := s.guard.Use(ctx, s.req, func(context.Context, guard.Key, guard.Selected) error {
					calls++
					return c.answers[calls-1]
				})
				want(t, err, result)
			}
			if withheld := batch.Release(ctx); len(withheld) > 0 {
				t.Errorf("the batch has withheld %v", withheld)
			}
			var recorded []string
			for _, outcome := range c.recorded {
				recorded = append(recorded, outcome.String())
			}
			s.wantOutcomes(recorded...)
		})
	}
}

func TestForgetDropsTheCopiesThatNoStateAllowsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		dropped bool
		state   func(s *serving, earlier *fsm.State) *fsm.State
	}{
		"an active version": {false, func(s *serving, _ *fsm.State) *fsm.State { return s.machine.State() }},
		"an absent key":     {true, func(*serving, *fsm.State) *fsm.State { return fsm.New().State() }},
		"an absent version": {true, func(_ *serving, earlier *fsm.State) *fsm.State { return earlier }},
		"a scheduled destruction": {true, func(s *serving, _ *fsm.State) *fsm.State {
			s.apply(fsm.ChangeKey{Name: "aes", Version: 2, Action: fsm.ActionDeactivate, Reason: "test"})
			s.apply(fsm.ChangeKey{Name: "aes", Action: fsm.ActionDestroy})
			return s.machine.State()
		}},
	} {
		s := newServing(t)
		earlier := s.machine.State()
		s.retireFirst("aes")
		// The uses keep seeing this state, so the second one shows whether the copy is still cached.
		active := s.machine.State()
		s.cfg.State = func() *fsm.State { return active }
		want(t, s.use(fsm.OpDecrypt, "aes"), nil)
		s.guard.Forget(c.state(s, earlier))
		want(t, s.use(fsm.OpDecrypt, "aes"), nil)
		if dropped := s.opened.Load() == 2; dropped != c.dropped {
			t.Errorf("%s: the copy was dropped: %t", name, dropped)
		}
	}
}

func TestOnlyAnIntactKeyOutsideTheCatalogEncryptsUnchecked(t *testing.T) {
	n := newNode(t)
	key := n.newKey("aes", hsm.AES256GCM, "")
	encrypt := func(m fsm.Material) error {
		_, err := n.guard.EncryptUnborn(t.Context(), key.Name, key.ID, key.Algorithm, m, []byte("secret"), nil)
		return err
	}
	want(t, encrypt(key.Material), nil)
	want(t, encrypt(n.newKey("other", hsm.AES256GCM, "").Material), hsm.ErrWrappedKey)
	n.apply(key)
	want(t, encrypt(key.Material), guard.ErrWrongKey)
}

func TestATokensRefusalIsPassedOn(t *testing.T) {
	x := newExporting(t)
	k := x.machine.State().KeyRecord("mac")
	for cluster, refusal := range map[string]error{x.cluster: nil, "other": hsm.ErrWrappedKey} {
		want(t, guard.Opens(t.Context(), guard.KeysOf(x.token), guard.Wrapped(cluster, *k, k.Versions[0])), refusal)
	}
	x.replaceMaster(errInjected)
	if _, err := x.export(x.admin, "mac"); !errors.Is(err, errInjected) || x.records != 0 {
		t.Errorf("a failed export: %v, with %d records", err, x.records)
	}
	withoutChildren := struct{ guard.Key }{}
	_, err := guard.SignForWallet(t.Context(), withoutChildren, guard.Selected{}, hsm.WalletInput{Child: &hsm.ChildInput{}})
	want(t, err, hsm.ErrUnsupported)
}

func TestWhenEncryptionGetsNoCredit(t *testing.T) {
	reserve := func(s *serving, operations uint64) {
		amount := fsm.Amount{Operations: operations}
		id := s.machine.State().KeyRecord("aes").ID
		s.apply(fsm.ReserveUse{Node: "n1", Boot: "boot", Key: id, Version: 1, Seq: 1, Need: amount, Want: amount})
	}
	for name, c := range map[string]struct {
		change func(*serving)
		want   error
	}{
		"a new version":                 {(*serving).nothing, nil},
		"no background work":            {func(s *serving) { s.cfg.Background = nil }, errInjected},
		"a block whose answer was lost": {func(s *serving) { reserve(s, 1) }, errInjected},
		"half of the bound is spent": {func(s *serving) {
			reserve(s, 1<<31)
			s.cfg.Node = "n2"
			s.guard = guard.New(*s.cfg)
		}, errInjected},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServing(t)
			s.fails = errInjected
			c.change(s)
			want(t, s.use(fsm.OpEncrypt, "aes"), c.want)
		})
	}
}

// An idle version loses its accounts. A remembered permission that kept them would count where no report looks.
func TestUsesAreReportedAfterAVersionWasIdle(t *testing.T) {
	s := newServing(t)
	want(t, s.use(fsm.OpDecrypt, "aes"), nil)
	want(t, borrower{s.counted, t}.idle(time.Hour, s.say), nil)
	want(t, s.use(fsm.OpDecrypt, "aes"), nil)
	want(t, s.guard.Return(t.Context(), func(context.Context, fsm.Command) error { return errInjected }), errInjected)
}

func TestANewBlockDoesNotCoverAnEarlierCharge(t *testing.T) {
	for limit, wanted := range map[uint64]int{0: 1, 500: 2} {
		s := newServing(t)
		s.create("mac", hsm.HMACSHA256, "")
		s.limit(fsm.UseLimit{Amount: fsm.Amount{Operations: 1000}})
		req := guard.Request{Caller: s.admin, Op: fsm.OpMAC, Name: "mac"}
		calls := 0
		s.between = func() {
			calls++
			if calls == 1 && limit != 0 {
				s.limit(fsm.UseLimit{Amount: fsm.Amount{Operations: limit}})
				want(t, s.guard.Admit(t.Context(), req), nil) // another request reserves under the lower limit
			}
		}
		want(t, s.use(req.Op, req.Name), nil)
		if calls != wanted {
			t.Errorf("new limit %d: the operation ran %d times, want %d", limit, calls, wanted)
		}
	}
}

func TestAReservationThatLeavesNoBlockAllowsNothing(t *testing.T) {
	s := newServing(t)
	s.create("mac", hsm.HMACSHA256, "")
	s.limit(fsm.UseLimit{Amount: fsm.Amount{Bytes: 1000}})
	s.cfg.Reserve = func(context.Context, fsm.ReserveUse) error { return nil }
	want(t, s.guard.Admit(t.Context(), guard.Request{Caller: s.admin, Op: fsm.OpMAC, Name: "mac"}), guard.ErrUnavailable)
	s.cfg.Reserve = s.reserve
	if got, err := s.times(fsm.OpMAC, 1000); got != 1 {
		t.Errorf("%d operations with a working reservation: %v", got, err)
	}
}

// waitingContext calls a function when a request begins to wait.
type waitingContext struct {
	context.Context
	waits func()
}

func (c waitingContext) Done() <-chan struct{} {
	c.waits()
	return c.Context.Done()
}

func TestAUseIsDecidedAgainAfterWaitingForTheUsageLog(t *testing.T) {
	for refusal, change := range map[error]func(*serving){nil: (*serving).nothing, guard.ErrNoLease: (*serving).loseLease} {
		s := newServing(t)
		stalled := make(chan struct{})
		disk, resume := context.WithCancel(t.Context())
		stall := sync.OnceFunc(func() { close(stalled); <-disk.Done() })
		s.syncing.Store(&stall)

		// Stall the writer in its next sync, and then fill its buffer. The cancelled context keeps these calls from waiting.
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		want(t, s.log.Settle(cancelled, &usage.Entry{Outcome: usage.Done}), context.Canceled)
		<-stalled
		var err error
		for err == nil {
			_, err = s.log.Append(cancelled, &usage.Entry{Outcome: usage.Done, Reason: strings.Repeat("x", 200)})
		}
		want(t, err, context.Canceled)

		_, err = s.try(waitingContext{t.Context(), sync.OnceFunc(func() { change(s); resume() })})
		want(t, err, refusal)
	}
}
