package pipeline

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// rates shares out the node's time. Half of it is a pool for whoever comes. The other half goes in equal shares to the identities that found the pool empty.
// So one identity alone gets all, and a flood takes nobody else's share. The unit of both is a microsecond of one core.
type rates struct {
	node  string
	state func() *fsm.State
	known func(policy.Principal) error
	pool  *rate.Limiter

	mu     sync.Mutex
	shares map[fsm.Actor]*share
	swept  time.Time
	lanes  map[fsm.Actor]*lane
	last   lastCallers
	cores  float64
}

type share struct {
	*rate.Limiter
	used time.Time
}

func newRates(node string, cores float64, state func() *fsm.State, known func(policy.Principal) error) *rates {
	half := cores * 1e6 / 2
	return &rates{
		lanes: map[fsm.Actor]*lane{}, cores: cores,
		node: node, state: state, known: known, pool: rate.NewLimiter(rate.Limit(half), max(int(half), int(maxCost.Microseconds()))), shares: map[fsm.Actor]*share{},
	}
}

// reserve takes a cost from the pool and returns nil, or else from the identity's share. All strangers have one share.
func (r *rates) reserve(who fsm.Actor, cost time.Duration, now time.Time) *rate.Reservation {
	n := int(min(cost, maxCost).Microseconds())
	if r.pool.AllowN(now, n) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.swept) > shareMemory {
		r.swept = now
		maps.DeleteFunc(r.shares, func(_ fsm.Actor, s *share) bool {
			return now.Sub(s.used) > shareMemory && s.TokensAt(now) >= float64(s.Burst())
		})
	}
	s := r.shares[who]
	if s == nil {
		s = &share{Limiter: rate.NewLimiter(r.pool.Limit(), int(maxCost.Microseconds()))}
		r.shares[who] = s
	}
	s.used = now
	s.SetLimitAt(now, r.pool.Limit()/rate.Limit(len(r.shares)))
	turn := s.ReserveN(now, n)
	if turn.DelayFrom(now) > maxTurn {
		turn.CancelAt(now) // under the lock, while it is the last one: only then is all of it given back
	}
	return turn
}

// pay returns when it is the caller's turn. A refusal takes maxTurn too, so a program that ignores it cannot call faster.
func (r *rates) pay(ctx context.Context, who fsm.Actor, cost time.Duration) error {
	now := time.Now()
	r.noteCall(who, now)
	turn := r.reserve(who, cost, now)
	if turn == nil || turn.DelayFrom(now) == 0 {
		return nil
	}
	delay := turn.DelayFrom(now)
	select {
	case <-time.After(min(delay, maxTurn)):
	case <-ctx.Done():
		return ctx.Err()
	}
	if delay <= maxTurn {
		return nil
	}
	return kind.New(kind.Limit, fmt.Sprintf("node %s is busy, and you have used your share of its capacity; nothing was done", r.node),
		map[string]string{
			kind.MetaNode: r.node, kind.MetaRetryAfter: strconv.Itoa(int((delay-maxTurn)/time.Second) + 1),
			kind.MetaTry: "fewer calls at a time, or another node",
		})
}

// Costs are rough, and rather too low: they are what the soft token takes on a fast core. Only their proportions have to be right.
const (
	callCost = 50 * time.Microsecond
	byteCost = 3 * time.Nanosecond
	listCost = 2 * time.Millisecond // of a call that reads many records, or asks the other nodes
	maxCost  = time.Second
	// An item costs less than a call, which also covers a signature on the common curves.
	batchedCost, streamedCost, curveCost = time.Microsecond, 4 * time.Microsecond, 15 * time.Microsecond
	// Calls from dearCost on run in their identity's lane.
	dearCost = 400 * time.Microsecond
)

// algorithmCosts has the algorithms that cost much more than a call, by what their names contain.
var algorithmCosts = []struct {
	name          string
	use, generate time.Duration
}{
	{"rsa-2048", 600 * time.Microsecond, 50 * time.Millisecond},
	{"rsa-3072", 2 * time.Millisecond, 250 * time.Millisecond},
	{"rsa-4096", 4 * time.Millisecond, 800 * time.Millisecond},
	{"p384", 150 * time.Microsecond, 0},
	{"p521", 400 * time.Microsecond, 0},
	{"ml-dsa", 300 * time.Microsecond, 0},
}

// costOf estimates a request. Whatever else administrators and custodians order is free, so a revocation or an unseal never waits here.
func costOf(s *fsm.State, p policy.Principal, who client, work Cost, message proto.Message) time.Duration {
	if work == Items {
		return callCost
	}
	cost := callCost + time.Duration(proto.Size(message))*byteCost
	algorithm := ""
	var key *fsm.Key
	switch create, creates := message.(*vaultpb.CreateKeyRequest); {
	case creates:
		algorithm = create.GetAlgorithm()
	case work == KeyUse:
		return cost + useCost(s, p, subjectOf(message))
	case work == KeyGeneration:
		if key = s.KeyRecord(fsm.KeyName(subjectOf(message))); key != nil {
			algorithm = key.Algorithm
		}
	case who.officer || work == free:
		return 0
	case work == Heavy:
		return cost + listCost
	}
	for _, a := range algorithmCosts {
		if strings.Contains(algorithm, a.name) && (who.officer || key == nil || sees(s, p, key)) {
			cost += a.generate
		}
	}
	return cost
}

// useCost is what the algorithm of a key adds to a use.
func useCost(s *fsm.State, p policy.Principal, name string) time.Duration {
	if key := s.KeyRecord(fsm.KeyName(name)); key != nil {
		for _, a := range algorithmCosts {
			if strings.Contains(key.Algorithm, a.name) && sees(s, p, key) {
				return a.use
			}
		}
	}
	return 0
}

// trialCost estimates one step of a search. The caller may use the key, so the wait tells them nothing new.
func trialCost(t policy.Trial) time.Duration {
	cost := streamedCost + time.Duration(t.Bytes)*byteCost
	if t.Op == fsm.OpVerify && t.Algorithm != "" {
		cost += callCost
		if strings.HasPrefix(t.Algorithm, "rsa-") { // algorithmCosts has the cost of the private key, and the public one is cheap
			return cost
		}
	}
	for _, a := range algorithmCosts {
		if strings.Contains(t.Algorithm, a.name) {
			return cost + a.use
		}
	}
	return cost
}

// PayForTrial implements policy.Payer. It takes no slot in the caller's lane, because the call may already hold one.
func (c *call) PayForTrial(ctx context.Context, t policy.Trial) error {
	p, _ := Caller(c) // all unauthenticated clients have one share
	return c.rates.pay(ctx, clientOf(c.rates.known, p).name, trialCost(t))
}

// sees reports whether a key's cost may be charged: else the wait would tell that the key exists.
func sees(s *fsm.State, p policy.Principal, key *fsm.Key) bool {
	return policy.Authorize(s, p, fsm.ReadKey, fsm.Resource{Key: key}) == nil
}

// charge has a call wait for its caller's turn. Unless it fails, the caller calls done when the work is over.
func (r *rates) charge(ctx context.Context, m Method, message proto.Message) (done func(), err error) {
	p, _ := Caller(ctx) // a stranger is refused later, and told why
	who := clientOf(r.known, p)
	work := m.Cost
	if m.CostOf != nil {
		work = m.CostOf(message)
	}
	return r.chargeFor(ctx, who, work, costOf(r.state(), p, who, work, message))
}

// chargeFor is charge for work whose cost is known.
func (r *rates) chargeFor(ctx context.Context, who client, work Cost, cost time.Duration) (done func(), err error) {
	if cost > 0 {
		err = r.pay(ctx, who.name, cost)
	}
	if err != nil || cost < dearCost || !who.officer && work != KeyUse && cost <= 2*listCost { // lists wait more than they compute
		return func() {}, err
	}
	leave, err := r.enterLane(ctx, who.name)
	if err != nil {
		return nil, err
	}
	late := time.AfterFunc(4*cost, leave) // by then it waits for a disk, a device or the leader, and the next one may compute
	return func() {
		if late.Stop() {
			leave()
		}
	}, nil
}
