package epoch_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

const cluster = "c1"

// asked is when requests are made.
var asked = time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)

// council is three custodians of whom two decide, and the machine that asks them.
type council struct {
	t       testing.TB
	people  []*ceremony.Identity
	genesis fsm.Roster
	master  fsm.Master
	secret  ceremony.Secret
	machine *ecdh.PrivateKey
}

func convene(t testing.TB) *council {
	t.Helper()
	c := &council{t: t, genesis: fsm.Roster{Version: 1, ClusterID: cluster, Threshold: 2}}
	for _, name := range []string{"alice", "bob", "carol"} {
		who, err := ceremony.NewIdentity(name)
		c.must(err)
		c.people, c.genesis.Custodians = append(c.people, who), append(c.genesis.Custodians, who.Public())
	}
	var err error
	c.machine, err = ecdh.P256().GenerateKey(rand.Reader)
	c.must(err)
	for _, id := range []fsm.NodeID{"n1", "n2"} {
		c.genesis.Nodes = append(c.genesis.Nodes, fsm.RosterNode{ID: id, ExchangeKey: c.machine.PublicKey().Bytes(), IdentityKey: []byte(id)})
	}
	for _, who := range c.people {
		c.genesis.Signatures = append(c.genesis.Signatures, fsm.RosterSignature{Custodian: who.Name(), Signature: who.Sign(fsm.RosterMessage(fsm.RosterHash(c.genesis)))})
	}
	c.secret, err = ceremony.HashToSecret(make([]byte, 32), [][]byte{make([]byte, 32)}, [32]byte{1})
	c.must(err)
	shares, commitments, err := ceremony.Deal(c.secret, 2, 3)
	c.must(err)
	c.master = fsm.Master{Generation: 1, Threshold: 2, Commitments: commitments}
	for i, who := range c.people {
		info := ceremony.Info{ClusterID: cluster, Ceremony: "genesis", Custodian: who.Name()}
		sealed, err := ceremony.SealShareToCustodian(who.Public().Recipient, shares[i], info)
		c.must(err)
		c.must(who.StoreShare(ceremony.StoredShare{ClusterID: cluster, Generation: 1, Ceremony: "genesis", Roster: fsm.RosterHash(c.genesis), Sealed: sealed}))
	}
	return c
}

func (c *council) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// request is for n1 to go on; restored: with a backup.
func (c *council) request(restored bool) epoch.Request {
	next := c.genesis
	next.Version, next.Previous, next.Nodes, next.Signatures = 2, fsm.RosterHash(c.genesis), c.genesis.Nodes[:1], nil
	r := epoch.Request{Chain: []fsm.Roster{c.genesis}, Until: 1, Begin: fsm.BeginEpoch{Epoch: 2, Base: 7, Size: 5, Root: [32]byte{3}, Roster: next, Expires: fsm.TimeOf(asked.Add(epoch.Lifetime)), Reason: "n2 burnt"}}
	if restored {
		r.Generation, r.Begin.Newcomer = 1, &fsm.Node{ID: "n1"}
	}
	return r
}

func (c *council) parsed(r epoch.Request) epoch.Request {
	c.t.Helper()
	text, err := r.Encode()
	c.must(err)
	read, err := epoch.ParseRequest(text)
	c.must(err)
	return read
}

func TestCustodiansSignAndGiveTheirShares(t *testing.T) {
	c := convene(t)
	for _, restored := range []bool{false, true} {
		r := c.parsed(c.request(restored))
		var answers []epoch.Answer
		for _, who := range c.people[:2] {
			a, err := r.Answer(who, asked)
			c.must(err)
			text, err := a.Encode()
			c.must(err)
			a, err = epoch.ParseAnswer(text)
			c.must(err)
			answers = append(answers, a, a) // the same file twice is one answer
		}
		if _, err := r.Signed(answers[:2]); !errors.Is(err, epoch.ErrTooFew) || !strings.Contains(err.Error(), "1 of 2") {
			t.Errorf("one custodian is enough: %v", err)
		}
		signed, err := r.Signed(answers)
		c.must(err)
		c.must(fsm.VerifyRosterChain([]fsm.Roster{c.genesis, signed.Roster}))
		if !restored {
			continue
		}
		secret, _, err := r.Secret(c.machine, c.master, answers)
		if err != nil || !bytes.Equal(secret, c.secret) {
			t.Errorf("the shares lead to another secret: %v", err)
		}
		other := c.request(true)
		other.Begin.Base++
		if _, _, err := other.Secret(c.machine, c.master, answers); !errors.Is(err, epoch.ErrAnswer) {
			t.Errorf("shares for another request open: %v", err)
		}
	}
}

// TestARehearsalBeginsNothing: an answer to it has a share and no signature, and the share opens for nothing else.
func TestARehearsalBeginsNothing(t *testing.T) {
	c := convene(t)
	earnest, rehearsal := c.request(true), c.request(true)
	rehearsal.Rehearsal = true
	rehearsal = c.parsed(rehearsal)
	var answers []epoch.Answer
	for _, who := range c.people[:2] {
		before := who.Pins()
		a, err := rehearsal.Answer(who, asked)
		c.must(err)
		if len(a.Roster)+len(a.Begin) > 0 || !reflect.DeepEqual(before, who.Pins()) {
			t.Errorf("%s has signed, or follows another roster", who.Name())
		}
		answers = append(answers, a)
	}
	c.must(rehearsal.Enough(answers))
	if err := rehearsal.Enough([]epoch.Answer{answers[0], answers[0]}); !errors.Is(err, epoch.ErrTooFew) {
		t.Errorf("one custodian is enough: %v", err)
	}
	if secret, _, err := rehearsal.Secret(c.machine, c.master, answers); err != nil || !bytes.Equal(secret, c.secret) {
		t.Errorf("the backup does not open: %v", err)
	}
	for what, r := range map[string]epoch.Request{"the same request": rehearsal, "one in earnest": earnest} {
		if _, err := r.Signed(answers); !errors.Is(err, epoch.ErrAnswer) {
			t.Errorf("an epoch begins with %s: %v", what, err)
		}
	}
	if _, _, err := earnest.Secret(c.machine, c.master, answers); !errors.Is(err, epoch.ErrAnswer) {
		t.Errorf("the shares open in earnest: %v", err)
	}
}

// TestAnAnswerIsForOneRequest: whatever differs, the signatures are none.
func TestAnAnswerIsForOneRequest(t *testing.T) {
	c := convene(t)
	var answers []epoch.Answer
	for _, who := range c.people {
		a, err := c.request(false).Answer(who, asked)
		c.must(err)
		answers = append(answers, a)
	}
	for what, change := range map[string]func(*fsm.BeginEpoch){
		"epoch": func(b *fsm.BeginEpoch) { b.Epoch++ }, "base": func(b *fsm.BeginEpoch) { b.Base++ }, "leaves": func(b *fsm.BeginEpoch) { b.Size++ }, "root": func(b *fsm.BeginEpoch) { b.Root[0]++ },
		"complete": func(b *fsm.BeginEpoch) { b.Complete = true }, "expiry": func(b *fsm.BeginEpoch) { b.Expires++ }, "reason": func(b *fsm.BeginEpoch) { b.Reason = "x" }, "backup": func(b *fsm.BeginEpoch) { b.Newcomer = &fsm.Node{} },
		"node": func(b *fsm.BeginEpoch) { b.Roster.Nodes = c.genesis.Nodes[1:] },
	} {
		r := c.request(false)
		change(&r.Begin)
		if _, err := r.Signed(answers); !errors.Is(err, epoch.ErrAnswer) {
			t.Errorf("with another %s: %v", what, err)
		}
	}
	stranger, err := ceremony.NewIdentity("alice")
	c.must(err)
	if _, err := c.request(false).Answer(stranger, asked); err == nil {
		t.Error("who knows nothing of the cluster signs")
	}
}

// TestARequestCountsForDays: and no custodian signs one that counts for longer, whatever clock the machine has.
func TestARequestCountsForDays(t *testing.T) {
	c := convene(t)
	for after, signed := range map[time.Duration]bool{-2 * time.Hour: false, -time.Minute: true, 0: true, epoch.Lifetime: true, epoch.Lifetime + time.Second: false} {
		if _, err := c.request(false).Answer(c.people[0], asked.Add(after)); (err == nil) != signed || !signed && !errors.Is(err, epoch.ErrRequest) {
			t.Errorf("%s after the request: %v", after, err)
		}
	}
}

// TestAnotherRosterIsFollowedByAgreement: a backup may be older than the newest roster that a custodian has seen.
func TestAnotherRosterIsFollowedByAgreement(t *testing.T) {
	c := convene(t)
	who := c.people[0]
	sign := func(r fsm.Roster) fsm.Roster {
		for _, who := range c.people[:2] {
			r.Signatures = append(r.Signatures, fsm.RosterSignature{Custodian: who.Name(), Signature: who.Sign(fsm.RosterMessage(fsm.RosterHash(r)))})
		}
		return r
	}
	newest := c.genesis
	newest.Version, newest.Previous, newest.Nodes, newest.Signatures = 2, fsm.RosterHash(c.genesis), c.genesis.Nodes[1:], nil
	_, err := who.FollowRosters([]fsm.Roster{c.genesis, sign(newest)})
	c.must(err)
	r := c.request(false)
	begun := []fsm.Roster{c.genesis, sign(r.Begin.Roster)}
	if err := who.CheckPin(cluster, begun); !errors.Is(err, ceremony.ErrPin) {
		t.Errorf("another roster, before anybody agreed: %v", err)
	}
	if later := who.Later(cluster, r.Chain); later == nil || later.Version != 2 || !slices.Equal(later.Nodes, []fsm.NodeID{"n2"}) {
		t.Errorf("what the custodian has seen since: %+v", later)
	}
	_, err = r.Answer(who, asked)
	c.must(err)
	if same, other := who.AgreedElsewhere(cluster, fsm.RosterHash(r.Begin.Roster)), who.AgreedElsewhere(cluster, [32]byte{1}); same != "" || other != "n1" {
		t.Errorf("agreed: %q for the same, %q for another", same, other)
	}
	c.must(who.CheckPin(cluster, []fsm.Roster{c.genesis, newest})) // it may come to nothing
	changed, err := who.FollowRosters(begun)
	c.must(err)
	if err := who.CheckPin(cluster, []fsm.Roster{c.genesis, newest}); !changed || !errors.Is(err, ceremony.ErrPin) {
		t.Errorf("the former epoch is still good: changed %t, %v", changed, err)
	}
}

func TestARequestMustFollow(t *testing.T) {
	c := convene(t)
	for what, change := range map[string]func(*epoch.Request){
		"no rosters":        func(r *epoch.Request) { r.Chain = nil },
		"another threshold": func(r *epoch.Request) { r.Begin.Roster.Threshold = 1 },
		"two nodes":         func(r *epoch.Request) { r.Begin.Roster.Nodes = c.genesis.Nodes },
		"a gap":             func(r *epoch.Request) { r.Begin.Roster.Version = 3 },
		"another custodian": func(r *epoch.Request) { r.Begin.Roster.Custodians = r.Begin.Roster.Custodians[:2] },
		"shares for a disk": func(r *epoch.Request) { r.Generation = 1 },
		"lines in a reason": func(r *epoch.Request) { r.Begin.Reason = "x\n  fingerprint  0000" },
	} {
		r := c.request(false)
		change(&r)
		if _, err := r.Encode(); !errors.Is(err, epoch.ErrRequest) {
			t.Errorf("%s is written: %v", what, err)
		}
		text, err := r.EncodeAnyway()
		c.must(err)
		if _, err = epoch.ParseRequest(text); !errors.Is(err, epoch.ErrRequest) {
			t.Errorf("%s is read: %v", what, err)
		}
	}
}

// TestSuccession: a node stops for good only by what custodians of its own cluster have signed, of an epoch that it does not know.
func TestSuccession(t *testing.T) {
	c := convene(t)
	r := c.request(false)
	var answers []epoch.Answer
	for _, who := range c.people[:2] {
		a, err := r.Answer(who, asked)
		c.must(err)
		answers = append(answers, a)
	}
	signed, err := r.Signed(answers)
	c.must(err)
	genesis := fsm.RosterHash(c.genesis)
	parse := func(begin fsm.BeginEpoch, root [32]byte, latest uint32) (epoch.Succession, error) {
		proof, err := cbor.Marshal(epoch.Succession{Begin: begin, Chain: r.Chain})
		c.must(err)
		return epoch.ParseSuccession(proof, root, latest)
	}
	s, err := parse(signed, genesis, 1)
	if err != nil || s.GaveUp([]byte("n1")) || !s.GaveUp([]byte("n2")) {
		t.Errorf("n1 goes on, and n2 does not: %v", err)
	}
	if _, err := parse(signed, [32]byte{1}, 1); !errors.Is(err, epoch.ErrSuccession) {
		t.Errorf("another cluster's: %v", err)
	}
	if _, err := parse(signed, genesis, 3); !errors.Is(err, epoch.ErrSuccession) {
		t.Errorf("an epoch before the one that the node took part in: %v", err)
	}
	for what, change := range map[string]func(*fsm.BeginEpoch){
		"one signature":               func(b *fsm.BeginEpoch) { b.Signatures = b.Signatures[:1] },
		"one signature of the roster": func(b *fsm.BeginEpoch) { b.Roster.Signatures = b.Roster.Signatures[:1] },
		"a later epoch":               func(b *fsm.BeginEpoch) { b.Epoch++ },
		"another node":                func(b *fsm.BeginEpoch) { b.Roster.Nodes = c.genesis.Nodes[1:] },
	} {
		forged := signed
		change(&forged)
		if _, err := parse(forged, genesis, 1); !errors.Is(err, epoch.ErrSuccession) {
			t.Errorf("with %s: %v", what, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	c := convene(f)
	text, err := c.request(true).Encode()
	c.must(err)
	f.Add(text)
	a, err := c.request(true).Answer(c.people[0], asked)
	c.must(err)
	text, err = a.Encode()
	c.must(err)
	f.Add(text)
	text, err = planFor(c.request(true)).Encode()
	c.must(err)
	f.Add(text)
	f.Fuzz(func(t *testing.T, text []byte) {
		_, _ = epoch.ParsePlan(text)
		if r, err := epoch.ParseRequest(text); err == nil {
			_ = r.Describe()
		}
		_, _ = epoch.ParseAnswer(text)
		_, _ = epoch.ParseSuccession(text, [32]byte{}, 0)
	})
}
