package usage

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/internal/refusal"
)

// Quota is a sort of refusals with limits of its own, so that a flood of one sort hides none of another.
type Quota int

// Sorts of refusals.
const (
	keyUses     Quota = iota
	Requests          // of callers who are known
	Strangers         // requests of callers who are not
	Connections       // before any request
)

// How many refusals are recorded. An attacker who tries all day fills some 100 MB of the log, and those of others still show beside his.
const (
	refusalsEach, refusalsEachBurst = 1, 100 // of one principal or source, a second
	refusalsAll, refusalsAllBurst   = 4, 400 // of all together
	maxRefused                      = 1024   // principals that are told apart
	// strangersShare makes the rates of Strangers and Connections rates a minute: it must take more than a network cable to fill the log.
	strangersShare = 1.0 / 60
	// countEvery is how long refusals are only counted.
	countEvery = time.Minute
)

// refusals limits how many refusals are recorded. Those beyond the limit are counted, and the next record has their number.
type refusals struct {
	mu      sync.Mutex
	share   rate.Limit
	each    *lru.Cache[string, *rate.Limiter]
	all     *rate.Limiter
	missing uint64    // that are not recorded,
	since   time.Time // when the first of them was,
	last    Entry     // and the last of them
}

func newRefusals() (all [Connections + 1]*refusals) {
	for q, share := range [len(all)]rate.Limit{keyUses: 1, Requests: 1, Strangers: strangersShare, Connections: strangersShare} {
		each, err := lru.New[string, *rate.Limiter](maxRefused)
		if err != nil {
			panic(err) // of a constant size
		}
		all[q] = &refusals{share: share, each: each, all: rate.NewLimiter(share*refusalsAll, refusalsAllBurst)}
	}
	return all
}

// Refuse records in the buffer that somebody was refused a use. Nobody waits for it, and it is never an error: the refusal stands without it.
func (l *Log) Refuse(e Entry) { l.refuse(l.refusals[keyUses], e.Principal, e) }

// RefuseStranger is Refuse for a caller who is not known. It counts against his address, because he can claim any name.
func (l *Log) RefuseStranger(e Entry) {
	from, _ := netip.ParseAddrPort(e.Address)
	e.quiet = true
	l.refuse(l.refusals[Strangers], refusal.Source(net.TCPAddrFromAddrPort(from)).String(), e)
}

// RefuseAtDoor is Refuse for a request that did not come to a key. It counts against who: a principal, or a source.
func (l *Log) RefuseAtDoor(q Quota, who string, e Entry) {
	e.Kind, e.Time = KindDoor, l.Now()
	e.quiet = q != Requests // no stranger makes the cluster write
	l.refuse(l.refusals[q], who, e)
}

// RefuseConnection is Refuse for a connection to a port; remote may be nil.
func (l *Log) RefuseConnection(port string, remote net.Addr, purpose string, why error) {
	if errors.Is(why, io.EOF) || errors.Is(why, syscall.ECONNRESET) { // it left by itself, as the probes of load balancers do
		return
	}
	e := Entry{Door: port, Action: purpose, Reason: why.Error()}
	if remote != nil {
		e.Address = remote.String()
	}
	l.RefuseAtDoor(Connections, refusal.Source(remote).String(), e)
}

func (l *Log) refuse(r *refusals, who string, e Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	own, known := r.each.Get(who)
	if !known {
		own = rate.NewLimiter(r.share*refusalsEach, refusalsEachBurst)
		r.each.Add(who, own)
	}
	if r.missing == 0 {
		r.since = e.Time
	}
	e.Outcome, e.Missing = Refused, r.missing
	r.last = e
	r.missing++
	if own.AllowN(e.Time, 1) && r.all.AllowN(e.Time, 1) {
		l.recordLast(r)
	}
}

// recordLast records the last refusal, with the count of those before it. The lock of r is held.
func (l *Log) recordLast(r *refusals) {
	if full, err := l.append(&r.last, false); full == nil && err == nil {
		r.missing = 0
	}
}

// countRefusals records the counts that have waited so long. Without it the size of a flood would be told only by the next refusal.
func (l *Log) countRefusals(waited time.Duration) {
	for _, r := range l.refusals {
		r.mu.Lock()
		if r.missing > 0 && l.Now().Sub(r.since).Abs() >= waited {
			l.recordLast(r)
		}
		r.mu.Unlock()
	}
}
