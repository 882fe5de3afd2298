package guard_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// recorded ends the usage log and returns the uses in it.
func (n *node) recorded() (all []usage.Entry) {
	n.t.Helper()
	n.stopUses()
	_, err := usage.Walk(n.uses, datakey.New([datakey.Size]byte{}), func(e usage.Entry) error {
		if e.Kind == usage.KindUse {
			all = append(all, e)
		}
		return nil
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return all
}

// wantOutcomes compares, each as outcome, or as outcome and what it withholds.
func (n *node) wantOutcomes(want ...string) []usage.Entry {
	n.t.Helper()
	all := n.recorded()
	var got []string
	numbers := map[uint64]int{}
	for i, e := range all {
		numbers[e.Sequence] = i
		text := e.Outcome.String()
		if e.Of != 0 {
			text += fmt.Sprintf(" of %d", numbers[e.Of])
		}
		got = append(got, text)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		n.t.Errorf("recorded %q, want %q", got, want)
	}
	return all
}

// durableClass makes a class like standard, with a durable usage log.
func (n *node) durableClass(name string) {
	n.t.Helper()
	class, _ := n.machine.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.UsageLog, class.Revision = name, fsm.UsageDurable, 0
	n.apply(fsm.CreateClass{Class: class})
}

// onSync does something once, the next time that the usage log is being made durable.
func (n *node) onSync(do func()) {
	once := func() {
		n.syncing.Store(nil)
		do()
	}
	n.syncing.Store(&once)
}

// TestEveryUseIsRecorded, with who and what, under the state that decided.
func TestEveryUseIsRecorded(t *testing.T) {
	n := newNode(t)
	n.durableClass("dear")
	n.createIn("dear", "root", hsm.HMACSHA256)
	n.create("mac", hsm.HMACSHA256, "bob")
	bob := n.bob
	for _, name := range []fsm.KeyName{"mac", "root"} {
		caller := bob
		if name == "root" {
			caller = n.admin
		}
		_, err := n.guard.Use(usage.WithCall(context.Background(), &usage.Call{Door: "grpc", Address: "192.0.2.1:7", RequestID: "r-" + string(name)}), guard.Request{Caller: caller, Op: fsm.OpMAC, Name: name, Bytes: 5},
			func(context.Context, guard.Key, guard.Selected) error { return nil })
		want(t, err, nil)
	}
	all := n.wantOutcomes("done", "done")
	k, _ := n.machine.State().Key("mac")
	got := all[0]
	got.Sequence, got.Time = 0, all[1].Time
	if got != (usage.Entry{
		Kind: usage.KindUse, Time: all[1].Time, Boot: "boot", Index: n.index, KeyID: string(k.ID), Key: string(k.Name), Class: k.Class, Version: 1, Action: "key.mac", Principal: string(bob.ID), Credential: bob.Serial,
		Door: "grpc", Address: "192.0.2.1:7", RequestID: "r-mac", Bytes: 5, Outcome: usage.Done,
	}) {
		t.Errorf("%+v", got)
	}
	if all[1].RequestID != "r-root" || all[1].Principal != string(n.admin.ID) || all[1].Index != n.index {
		t.Errorf("%+v", all[1])
	}
}

// TestWhatIsNotLetGo: "does not verify" is an answer, an argument that is refused is none.
func TestWhatIsNotLetGo(t *testing.T) {
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "")
	bad := errors.New("a bad argument")
	for _, answer := range []error{hsm.ErrVerify, bad} {
		_, err := n.guard.Use(context.Background(), guard.Request{Caller: n.admin, Op: fsm.OpVerifyMAC, Name: "mac"},
			func(context.Context, guard.Key, guard.Selected) error { return answer })
		want(t, err, answer)
	}
	n.wantOutcomes("not-verified")
}

// TestADurableRecordComesBeforeTheLastCheck: a restriction that comes while the record is being made durable keeps the result back. An
// fsync between the check and the release would let it go.
func TestADurableRecordComesBeforeTheLastCheck(t *testing.T) {
	n := newNode(t)
	n.durableClass("dear")
	n.createIn("dear", "root", hsm.HMACSHA256)
	n.between = func() {
		n.onSync(func() { n.apply(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "test"}) })
	}
	want(t, n.use(fsm.OpMAC, "root"), guard.ErrKeyState)
	n.wantOutcomes("done", "withheld of 0", "refused")
}

// TestNothingDurableIsReleasedBeforeItsRecord is on the disk.
func TestNothingDurableIsReleasedBeforeItsRecord(t *testing.T) {
	n := newNode(t)
	n.durableClass("dear")
	n.createIn("dear", "root", hsm.HMACSHA256)
	synced := false
	n.between = func() { n.onSync(func() { synced = true }) }
	want(t, n.use(fsm.OpMAC, "root"), nil)
	if !synced {
		t.Error("released without an fsync")
	}
	n.wantOutcomes("done")
}

// TestABufferedUseThatIsKeptBack leaves a record of that alone.
func TestABufferedUseThatIsKeptBack(t *testing.T) {
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "")
	n.between = func() { n.apply(fsm.ChangeKey{Name: "mac", Action: fsm.ActionSuspend, Reason: "test"}) }
	want(t, n.use(fsm.OpMAC, "mac"), guard.ErrKeyState)
	n.wantOutcomes("withheld", "refused")
}

// TestAClassThatIsRaisedMeanwhile holds for the uses that are under way: the promise that came with the acknowledgement is kept.
func TestAClassThatIsRaisedMeanwhile(t *testing.T) {
	n := newNode(t)
	n.durableClass("dear")
	n.create("mac", hsm.HMACSHA256, "")
	synced := false
	n.between = func() {
		n.apply(fsm.SetKeyClass{Name: "mac", Class: "dear"})
		n.onSync(func() { synced = true })
	}
	want(t, n.use(fsm.OpMAC, "mac"), nil)
	if !synced {
		t.Error("released without an fsync")
	}
	n.wantOutcomes("done")
}

// TestWithoutAUsageLogNothingLeaves.
func TestWithoutAUsageLogNothingLeaves(t *testing.T) {
	n := newNode(t)
	n.durableClass("dear")
	n.createIn("dear", "root", hsm.HMACSHA256)
	n.create("mac", hsm.HMACSHA256, "")
	n.stopUses()
	want(t, n.use(fsm.OpMAC, "root"), usage.ErrClosed)
	want(t, n.use(fsm.OpMAC, "mac"), usage.ErrClosed)
	n.wantOutcomes()
}

// TestABufferedReleaseAllocatesNothing.
func TestABufferedReleaseAllocatesNothing(t *testing.T) {
	defer guard.Unaudited()()
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "")
	req, ctx := guard.Request{Caller: n.admin, Op: fsm.OpMAC, Name: "mac"}, context.Background()
	first, err := n.guard.Check(req)
	if err != nil {
		t.Fatal(err)
	}
	if got := testing.AllocsPerRun(100, func() {
		if _, err := n.guard.Release(ctx, req, first); err != nil {
			t.Fatal(err)
		}
	}); got != 0 {
		t.Errorf("%g allocations", got)
	}
}

// TestRefusalsAreRecorded: who tried what and why not, also of a key that is not there; a flood of one caller is counted, and hides nobody else's.
func TestRefusalsAreRecorded(t *testing.T) {
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "bob")
	n.renew()
	bob, eve := n.bob, n.eve
	try := func(c policy.Principal, name fsm.KeyName) {
		_, err := n.guard.Use(context.Background(), guard.Request{Caller: c, Op: fsm.OpMAC, Name: name}, func(context.Context, guard.Key, guard.Selected) error { return nil })
		if err == nil {
			t.Fatalf("%s uses %s", c.ID, name)
		}
	}
	try(eve, "mac")
	try(eve, "none")
	for range 200 {
		try(eve, "mac")
	}
	n.apply(fsm.ChangeKey{Name: "mac", Action: fsm.ActionSuspend, Reason: "doubt"})
	n.renew()
	try(bob, "mac")
	all := n.recorded()
	k, _ := n.machine.State().Key("mac")
	first, second, last := all[0], all[1], all[len(all)-1]
	if first.Outcome != usage.Refused || first.KeyID != string(k.ID) || first.Principal != string(eve.ID) || first.Action != "key.mac" || !strings.Contains(first.Reason, "not permitted") {
		t.Errorf("%+v", first)
	}
	if second.KeyID != "none" {
		t.Errorf("%+v", second)
	}
	if last.Principal != string(bob.ID) || !strings.Contains(last.Reason, "suspended") || last.Missing == 0 || last.Missing+uint64(len(all)) != 203 {
		t.Errorf("%d records, the last %+v", len(all), last)
	}
}

// TestAStrangerAsksForNoAnchor: anybody can make a certificate with any name. His refusals are recorded, and leave the quota of known callers alone.
func TestAStrangerAsksForNoAnchor(t *testing.T) {
	n := newNode(t)
	n.create("mac", hsm.HMACSHA256, "bob")
	n.renew()
	try := func(c policy.Principal) error {
		_, err := n.guard.Use(context.Background(), guard.Request{Caller: c, Op: fsm.OpMAC, Name: "mac"}, func(context.Context, guard.Key, guard.Selected) error { return nil })
		return err
	}
	_, before := n.log.Head()
	stranger := n.eve
	stranger.Key[0]++
	for range 200 {
		if err := try(stranger); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Fatal(err)
		}
	}
	if _, quiet := n.log.Head(); quiet != before {
		t.Errorf("records up to %d ask for an anchor, and %d did", quiet, before)
	}
	_ = try(n.eve)
	if all := n.recorded(); len(all) < 101 || all[0].Key != "mac" || !strings.Contains(all[100].Reason, "not permitted") {
		t.Errorf("%d records, the last %+v", len(all), all[len(all)-1])
	}
}

// TestAForwardedUse leaves only when a receiver has read its record, and the last check comes after that.
func TestAForwardedUse(t *testing.T) {
	n := newNode(t)
	class, _ := n.machine.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.UsageLog, class.Revision = "watched", fsm.UsageForwarded, 0
	n.apply(fsm.CreateClass{Class: class})
	n.create("mac", hsm.HMACSHA256, "")

	n.receiver = func(uint64) error { return errors.New("down") }
	n.between = func() { n.apply(fsm.SetKeyClass{Name: "mac", Class: "watched"}) }
	want(t, n.use(fsm.OpMAC, "mac"), guard.ErrNotForwarded)
	n.between = func() { t.Error("the key was used though the receiver is known to be down") }
	want(t, n.use(fsm.OpMAC, "mac"), guard.ErrNotForwarded)

	n.between = nil
	n.receiver = func(end uint64) error {
		if end > 0 {
			n.apply(fsm.ChangeKey{Name: "mac", Action: fsm.ActionSuspend, Reason: "test"})
		}
		return nil
	}
	want(t, n.use(fsm.OpMAC, "mac"), guard.ErrKeyState)
	n.wantOutcomes("done", "withheld of 0", "refused", "refused", "done", "withheld of 4", "refused")
}
