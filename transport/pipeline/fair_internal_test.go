package pipeline

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TestAFloodTakesNobodysShare: the flood gets the node's capacity and no more, in calls of any cost, and a modest caller beside it never waits.
func TestAFloodTakesNobodysShare(t *testing.T) {
	for _, cost := range []time.Duration{10 * time.Millisecond, 800 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const span = time.Minute
			r := newRates("n1", 1, nil, nil)
			ctx, cancel := context.WithTimeout(t.Context(), span)
			defer cancel()
			var got, refused atomic.Int64
			var flood sync.WaitGroup
			for range 128 {
				flood.Go(func() {
					for ctx.Err() == nil {
						if err := r.pay(ctx, "flood", cost); err == nil {
							got.Add(int64(cost))
						} else if kind.Of(err) == kind.Limit && kind.Metadata(err)[kind.MetaRetryAfter] != "" {
							refused.Add(1)
						}
					}
				})
			}
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				begun := time.Now()
				if err := r.pay(t.Context(), "modest", time.Millisecond); err != nil || time.Since(begun) != 0 {
					t.Errorf("the modest caller waited for %s: %v", time.Since(begun), err)
				}
			}
			flood.Wait()
			if share := float64(got.Load()) / float64(span); share < 0.6 || share > 1.05 || refused.Load() == 0 {
				t.Errorf("calls of %s got %.2f of the capacity, and %d were refused", cost, share, refused.Load())
			}
		})
	}
}

func TestWhatCallsCost(t *testing.T) {
	admin, user := client{"root", true}, client{name: "bob"}
	cost := func(who client, work Cost, m proto.Message) time.Duration {
		return costOf(fsm.New().State(), policy.Principal{}, who, work, m)
	}
	create := func(algorithm string) time.Duration {
		return cost(admin, KeyGeneration, &vaultpb.CreateKeyRequest{Algorithm: algorithm})
	}
	encrypt := func(size int) time.Duration {
		return cost(user, KeyUse, &vaultpb.EncryptRequest{Plaintext: make([]byte, size)})
	}
	if create("rsa-4096") < 1000*create("ed25519") || encrypt(1<<20) < 10*encrypt(1) {
		t.Errorf("keys: %s, %s; data: %s, %s", create("rsa-4096"), create("ed25519"), encrypt(1<<20), encrypt(1))
	}
	if cost(admin, Heavy, nil) != 0 || cost(user, Heavy, nil) < listCost {
		t.Error("an administrator's seal order is free, and only his")
	}
}

// TestAFullPortMakesRoom: the identity with most connections loses the one that has been idle for longest.
func TestAFullPortMakesRoom(t *testing.T) {
	busy := map[*apiConn]bool{}
	p := newPort(nil, 0, silent(), everybody, func() map[*apiConn]bool { return busy })
	p.proved.all, p.proved.kept = 5, 0
	var conns []*apiConn
	connect := func(name string) error {
		c := p.admit(remoteConn{addr: &net.TCPAddr{}}, "")
		conns = append(conns, c)
		return c.prove(&visitor{who: policy.Principal{ID: fsm.ActorOf("c", fsm.RoleUser, name)}})
	}
	if err := errors.Join(connect("few"), connect("many"), connect("many"), connect("many"), connect("many")); err != nil {
		t.Fatal(err)
	}
	busy[conns[1]] = true
	conns[2].touch()
	if err := connect("new"); err != nil || conns[3].why() == nil || len(p.conns) != 5 {
		t.Errorf("the newcomer: %v; the oldest idle connection: %v; %d are left", err, conns[3].why(), len(p.conns))
	}
	if err := connect("many"); !errors.Is(err, errPortFull) {
		t.Errorf("who has most took another one's place: %v", err)
	}
}

// TestNobodyKeepsOfficersOut, however many names he has given himself. Nor do strangers keep out a health check.
func TestNobodyKeepsOfficersOut(t *testing.T) {
	on := func() *apiConn { return &apiConn{Conn: remoteConn{addr: &net.TCPAddr{}}} }
	for _, names := range []int{2, maxInFlight} {
		f := newInFlight("n1", silent(), everybody)
		for i := range maxInFlight {
			if err := f.take(taken{who: client{fsm.Actor(fmt.Sprint("carl", i%names)), true}, conn: on()}); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.take(taken{who: client{"alice", true}, conn: on()}); err != nil || f.calls.taken != maxInFlight {
			t.Errorf("a custodian against %d names: %v, %d calls", names, err, f.calls.taken)
		}
	}
	f := newInFlight("n1", silent(), everybody)
	for f.take(taken{conn: on()}) == nil {
	}
	if err := f.take(taken{conn: on(), probe: true}); err != nil || f.calls.taken != maxStrangers {
		t.Errorf("a health check: %v, %d calls", err, f.calls.taken)
	}
}

// TestOneAddressKeepsNoStrangerOut: whoever logs in, or fetches a list of revocations, is a stranger too. Calls that stall must not take all their places.
func TestOneAddressKeepsNoStrangerOut(t *testing.T) {
	f := newInFlight("n1", silent(), everybody)
	from := func(host byte) taken {
		return taken{conn: &apiConn{Conn: remoteConn{addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, host)}}}}
	}
	fill := func(host byte) (n int) {
		for n <= maxStrangers && f.take(from(host)) == nil {
			n++
		}
		return n
	}
	flood := fill(1)
	login := from(2)
	if err := f.take(login); err != nil || flood != maxStrangers {
		t.Fatalf("beside %d calls of another address: %v", flood, err)
	}
	if again, second := fill(1), fill(3); again != 0 || second != maxStrangers/2-1 || f.calls.taken != maxStrangers || !f.busy()[login.conn] {
		t.Errorf("the flood got %d places back, a second one got %d; %d are taken", again, second, f.calls.taken)
	}
}

func decodeRequest(wire []byte, into proto.Message) error {
	return codec{CodecV2: encoding.GetCodecV2("proto")}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(wire)}, into)
}

// TestFieldsAreCounted: a million empty labels took 170 MB before anybody asked who had sent them.
func TestFieldsAreCounted(t *testing.T) {
	for labels, want := range map[int]error{64: nil, maxFields + 1: errTooManyFields} {
		wire, err := proto.Marshal(&vaultpb.ImportKeyRequest{Key: &vaultpb.CreateKeyRequest{Labels: make([]*vaultpb.Label, labels), Description: strings.Repeat("x", 1<<16)}})
		if got := decodeRequest(wire, &vaultpb.ImportKeyRequest{}); err != nil || got != want {
			t.Errorf("%d labels: %v, %v", labels, got, err)
		}
		r := httptest.NewRequest("POST", "/", strings.NewReader(`{"labels":[`+strings.Repeat("{},", 2*labels)+`{}]}`))
		if got := readBody(r, maxBody); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%d labels as JSON: %v", 2*labels, got)
		}
	}
}

func FuzzNoLabelIsUncounted(f *testing.F) {
	seed, _ := proto.Marshal(&vaultpb.ImportKeyRequest{Key: &vaultpb.CreateKeyRequest{Labels: make([]*vaultpb.Label, 3)}})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, wire []byte) {
		m := &vaultpb.ImportKeyRequest{}
		left := fieldsLeft(wire, m.ProtoReflect().Descriptor(), 8)
		if _ = proto.Unmarshal(wire, m); left >= 0 && len(m.GetKey().GetLabels()) > 8 {
			t.Errorf("%d labels passed", len(m.GetKey().GetLabels()))
		}
	})
}

// ample is rates at which nobody waits.
func ample() *rates { return newRates("n7", 1000, fsm.New().State, everybody) }

// TestUnreadRepliesAreBounded: what was written counts no more, and who has most of the rest loses a connection.
func TestUnreadRepliesAreBounded(t *testing.T) {
	c := codec{encoding.GetCodecV2("proto"), newMemory("n7", 35<<10, onlyKnown)}
	var ended []string
	send := func(to string) mem.BufferSlice {
		v := connected(t, to)
		v.exit.end = func(error) { ended = append(ended, to) }
		data, err := c.Marshal(outgoing{&vaultpb.EncryptReply{Ciphertext: make([]byte, 10<<10)}, v})
		if err != nil {
			t.Fatal(err)
		}
		data.Ref() // as gRPC's writer does
		data.Free()
		return data
	}
	send("slow")
	unread := send("deaf")
	for range 5 {
		send("reader").Free()
	}
	send("deaf")
	send("reader").Free()
	if unread.Free(); fmt.Sprint(ended) != "[deaf]" || c.memory.bytes>>10 != 20 {
		t.Errorf("ended: %v; %d bytes are counted", ended, c.memory.bytes)
	}
}

// TestFewDearCallsAtATime: hundreds of them would keep raft and the leases from the processor.
func TestFewDearCallsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRates("n1", 1, nil, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var running []func()
		for done, err := r.enterLane(ctx, "flood"); err == nil; done, err = r.enterLane(ctx, "flood") {
			running = append(running, done)
		}
		done, err := r.enterLane(t.Context(), "other")
		if err != nil || len(running) != 1 {
			t.Fatalf("%d at a time; somebody else: %v", len(running), err)
		}
		for _, done := range append(running, done) {
			done()
		}
		if len(r.lanes) != 0 {
			t.Errorf("left: %v", r.lanes)
		}
	})
}

// TestASearchTakesFromTheShare: 1,000 decryptions with RSA-4096 are four seconds of a core, also for an item of a batch.
func TestASearchTakesFromTheShare(t *testing.T) {
	for _, batched := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := &door{rates: newRates("n1", 1, nil, everybody), observer: counting(), known: everybody}
			from := &visitor{
				who:   policy.Principal{ID: fsm.ActorOf("c", fsm.RoleUser, "bob")},
				until: time.Now().Add(time.Hour),
				clock: func() (time.Time, bool) { return time.Now(), true },
			}
			begun := time.Now()
			err := d.answer(t.Context(), request{visitor: from}, func(ctx context.Context) (err error) {
				if batched {
					ctx = &call{Context: ctx, visitor: from}
				}
				for i := 0; i < 1000 && err == nil; i++ {
					err = policy.PayForTrial(ctx, policy.Trial{Op: fsm.OpDecrypt, Algorithm: "rsa-4096-oaep"})
				}
				return err
			})
			// The pool and the share each begin with one second.
			if waited := time.Since(begun); err != nil || waited < 1900*time.Millisecond || waited > 4*time.Second {
				t.Errorf("batched %t: the search waited for %s: %v", batched, waited, err)
			}
		})
	}
}
