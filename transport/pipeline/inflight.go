package pipeline

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/policy"
)

// inFlight counts the calls under way. It is asked at a call's headers, before the message is read. Nobody tells it that a call has ended: it looks when
// there seems to be no place left, because a goroutine for each end would take a twentieth of what a call costs.
type inFlight struct {
	node     string
	refusals *refusal.Log
	known    func(policy.Principal) error

	mu    sync.Mutex
	calls places
	taken []taken // at most maxInFlight
}

// taken is the place of a call that ends when done closes.
type taken struct {
	who   client
	done  <-chan struct{}
	conn  *apiConn
	from  netip.Prefix // of a stranger
	probe bool         // a health check, or a token that has ended: its holder must hear that, to take the next one
}

func newInFlight(node string, refusals *refusal.Log, known func(policy.Principal) error) *inFlight {
	return &inFlight{node: node, refusals: refusals, known: known, calls: places{
		what: "calls in progress on node " + node, all: maxInFlight, each: maxInFlightPerClient, strangers: maxStrangers, kept: keptInFlight,
		few: fewCalls,
		of:  make(map[fsm.Actor]int),
	}}
}

// tap implements tap.ServerInHandle.
func (s *Pipeline) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	return s.enter(ctx, info.FullMethodName, info.Header[authorizationKey])
}

// enter is the first thing that happens to a request of any protocol. If it has an API token, that says who calls from here on.
func (s *Pipeline) enter(ctx context.Context, what string, authorization []string) (context.Context, error) {
	if len(authorization) > 0 {
		v := visitorOf(ctx).bearer(authorization, s.cfg.Vault.Control.State())
		if who, err := v.principal(); err == nil && v.conn != nil {
			v.conn.adopt(who)
		}
		ctx = peer.NewContext(ctx, &peer.Peer{Addr: v.remote, AuthInfo: v})
	}
	return s.inFlight.admit(ctx, what, s.door.methods[what])
}

// admit gives a call a bound in time, and a place until it ends. what is in the log if there is none.
func (f *inFlight) admit(ctx context.Context, what string, m Method) (context.Context, error) {
	var who client
	v := visitorOf(ctx)
	if c, err := v.principal(); err == nil {
		who = clientOf(f.known, c)
	}
	expiredToken := who.name == "" && v.secret != nil && v.name != ""
	if err := f.take(taken{who: who, done: ctx.Done(), conn: v.conn, probe: m.probe || expiredToken}); err != nil {
		f.refusals.Refused(v.remote, what, err)
		return nil, err
	}
	if v.conn != nil {
		v.conn.touch()
	}
	longest := maxCall
	if m.Long && who.officer {
		longest = maxBackup
	}
	if end, bounded := ctx.Deadline(); !bounded || time.Until(end) > longest { // after the place was given, so a refused call leaves no timer
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, longest)
		_ = cancel // the parent ends with the call, which stops the timer
	}
	return ctx, nil
}

func (f *inFlight) take(t taken) error {
	if t.who.name == "" && t.conn != nil {
		t.from = refusal.Source(t.conn.RemoteAddr())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.calls.take(t.who)
	if err != nil {
		f.giveEnded()
		err = f.calls.take(t.who)
	}
	if err != nil && !f.makeRoom(t) {
		return kind.New(kind.Limit, err.Error(), map[string]string{kind.MetaNode: f.node, kind.MetaRetryAfter: "1"})
	}
	f.taken = append(f.taken, t)
	return nil
}

// takeSpare takes a slot for work that could also wait. It leaves half of the client's slots, and of all, to calls.
func (f *inFlight) takeSpare(t taken) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	spare := func() bool { return f.calls.of[t.who.name] < f.calls.each/2 && f.calls.taken < f.calls.all/2 }
	if !spare() {
		if f.giveEnded(); !spare() {
			return false
		}
	}
	f.calls.count(t.who)
	f.taken = append(f.taken, t)
	return true
}

// makeRoom gives a call that must get through a place, by ending a connection of somebody else; mu is held. An administrator or custodian with few calls takes it from
// the identity that has most, so no administrator can block his own dismissal. A health check takes it from a stranger, and so does a stranger: see greediest.
func (f *inFlight) makeRoom(t taken) bool {
	var victim *apiConn
	has := f.calls.of[t.who.name]
	most := has
	for _, other := range f.taken { // the oldest first
		switch n := f.calls.of[other.who.name]; {
		case other.conn == t.conn || other.who.name.Role() == fsm.RoleCustodian && n <= fewCalls:
		case t.who.officer && has < fewCalls && n > most, t.probe && other.who.name == "" && victim == nil:
			victim, most = other.conn, n
		}
	}
	if victim == nil && t.from.IsValid() {
		victim = f.greediest(t.from)
	}
	if victim == nil {
		return false
	}
	f.refusals.Refused(victim.RemoteAddr(), "connection", errors.New("its calls were dropped to make room for an administrator, a "+
		"custodian, a health check or an unauthenticated client at another address"))
	_ = victim.Conn.Close() // not victim.Close: that takes port.mu, which comes before mu
	f.taken = slices.DeleteFunc(f.taken, func(other taken) bool {
		if other.conn == victim {
			f.calls.give(other.who)
		}
		return other.conn == victim
	})
	f.calls.count(t.who)
	return true
}

// greediest has the oldest call of the address that holds most of the strangers' places, if that is more than the newcomer's will hold; mu is held. Logins and
// lists of revocations are for strangers, and a few calls that stall would keep all of those out.
func (f *inFlight) greediest(newcomer netip.Prefix) (victim *apiConn) {
	held := map[netip.Prefix]int{}
	for _, t := range f.taken {
		if t.from.IsValid() {
			held[t.from]++
		}
	}
	most := held[newcomer] + 1
	for _, t := range f.taken {
		if t.from.IsValid() && held[t.from] > most {
			victim, most = t.conn, held[t.from]
		}
	}
	return victim
}

// giveEnded gives the places of ended calls back; mu is held.
func (f *inFlight) giveEnded() {
	f.taken = slices.DeleteFunc(f.taken, func(t taken) bool {
		select {
		case <-t.done:
			f.calls.give(t.who)
			return true
		default:
			return false
		}
	})
}

// busy is the connections that have a call under way.
func (f *inFlight) busy() map[*apiConn]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.giveEnded()
	conns := make(map[*apiConn]bool)
	for _, t := range f.taken {
		conns[t.conn] = true
	}
	return conns
}
