package guard_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
)

// rotated is a node whose key k has two active versions. Its tests run in virtual time.
type rotated struct{ *counted }

func newRotated(t *testing.T, level uint32, alg hsm.Algorithm, issues fsm.Issues) rotated {
	n := newNodeAtLevel(t, level)
	k := n.newKey("k", alg, "")
	k.Issues = issues
	n.apply(k)
	n.rotate("k")
	return rotated{n.counting(t)}
}

func (r rotated) key() *fsm.Key { return r.machine.State().KeyRecord("k") }

// call uses a version, and returns when it did.
func (r rotated) call(op fsm.Action, v fsm.Version) fsm.Time {
	r.t.Helper()
	req := guard.Request{Caller: r.admin, Op: op, Name: "k", Version: v}
	_, err := r.guard.Use(r.t.Context(), req, func(context.Context, guard.Key, guard.Selected) error { return nil })
	if err != nil {
		r.t.Fatal(err)
	}
	return fsm.TimeOf(time.Now())
}

// keeping returns a function that applies a report, and keeps what it says about its only version.
func (r rotated) keeping(used *fsm.UsedVersion) func(context.Context, fsm.Command) error {
	return func(ctx context.Context, cmd fsm.Command) error {
		if record, is := cmd.(fsm.RecordUse); is {
			*used = record.Versions[0]
		}
		return r.say(ctx, cmd)
	}
}

// wantSweepReport sweeps after a pause, and checks the times of the use and of the write that the node reports. Zero means none.
func (r rotated) wantSweepReport(after time.Duration, at, wroteAt fsm.Time) {
	r.t.Helper()
	time.Sleep(after)
	var used fsm.UsedVersion
	err := r.guard.Sweep(r.t.Context(), time.Now(), r.keeping(&used))
	if err != nil || used.At != at || used.WroteAt != wroteAt {
		r.t.Errorf("the node reports %+v, want a use at %d and a write at %d: %v", used, at, wroteAt, err)
	}
}

// restart replaces the guard with one that has only the usage log.
func (r rotated) restart() {
	r.t.Helper()
	r.stopUses()
	l, err := usage.Open(usage.Config{
		Dir: r.uses, Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: "next", Now: time.Now,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		if err := l.Close(); err != nil {
			r.t.Error(err)
		}
	})
	cfg := *r.guard.Config()
	cfg.Uses = l
	r.guard = guard.New(cfg)
}

func TestWhichUsesAreReportedAsLateWrites(t *testing.T) {
	for name, c := range map[string]struct {
		level   uint32
		issues  fsm.Issues
		op      fsm.Action
		version fsm.Version
		write   bool
	}{
		"a write with an old version":      {fsm.FeatureLevel, "", fsm.OpMAC, 1, true},
		"a write with the primary version": {fsm.FeatureLevel, "", fsm.OpMAC, 2, false},
		"a read":                           {fsm.FeatureLevel, "", fsm.OpVerifyMAC, 1, false},
		"a signature of a CA":              {fsm.FeatureLevel, fsm.IssuesX509, fsm.OpIssueCA, 1, false},
		"a level without the field":        {4, "", fsm.OpMAC, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alg := hsm.HMACSHA256
				if c.issues != "" {
					alg = hsm.ECDSAP256
				}
				r := newRotated(t, c.level, alg, c.issues)
				time.Sleep(time.Second)
				at := r.call(c.op, c.version)
				r.wantSweepReport(time.Second, at, timeIf(c.write, at))
			})
		})
	}
}

func timeIf(applies bool, at fsm.Time) fsm.Time {
	if applies {
		return at
	}
	return 0
}

func TestALateWriteIsReportedAtOnceAndThenOnceInAPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRotated(t, fsm.FeatureLevel, hsm.HMACSHA256, "")
		r.wantSweepReport(time.Second, r.call(fsm.OpVerifyMAC, 1), 0)
		r.call(fsm.OpVerifyMAC, 1)
		r.wantSweepReport(time.Second, 0, 0)
		at := r.call(fsm.OpMAC, 1)
		r.wantSweepReport(time.Second, at, at)
		at = r.call(fsm.OpMAC, 1)
		r.wantSweepReport(time.Second, 0, 0)

		// A later read, which the cluster knows of, says nothing about that write.
		read := fsm.UsedVersion{Key: r.key().ID, Version: 1, At: fsm.TimeOf(time.Now())}
		want(t, r.say(t.Context(), fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{read}}), nil)
		r.wantSweepReport(fsm.LastUseWithin, at, at)
	})
}

// The use has the time of the sign-off, as it may have on a node whose clock is slow.
func TestTheNextSweepWithdrawsASignOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRotated(t, fsm.FeatureLevel, hsm.HMACSHA256, "")
		r.wantSweepReport(time.Second, r.call(fsm.OpVerifyMAC, 1), 0)
		r.apply(fsm.SignOff{Name: "k", Below: 2})
		r.wantSweepReport(time.Second, r.call(fsm.OpVerifyMAC, 1)+1, 0)
		if v := r.key().VersionRecord(1); v.SignOff.WithdrawnFor != fsm.BecauseUsed {
			t.Errorf("the sign-off is %+v", v.SignOff)
		}
	})
}

func TestWhichUsesOfAPublicKeyAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		level                 uint32
		op                    fsm.Action
		signedOff, use, write bool
	}{
		"an encryption":                   {level: fsm.FeatureLevel, op: fsm.OpEncryptPublic, use: true, write: true},
		"a verification":                  {level: fsm.FeatureLevel, op: fsm.OpVerify},
		"a verification after a sign-off": {level: 5, op: fsm.OpVerify, signedOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRotated(t, c.level, hsm.ECDSAP256, "") // the caller of CountPublic checks the algorithm
				if c.signedOff {
					r.apply(fsm.SignOff{Name: "k", Below: 2})
				}
				time.Sleep(time.Second)
				at := fsm.TimeOf(time.Now())
				r.guard.CountPublic(t.Context(), r.admin, c.op, guard.Selected{Key: r.key(), Version: r.key().VersionRecord(1)})
				r.wantSweepReport(time.Second, timeIf(c.use, at), timeIf(c.write, at))
			})
		})
	}
}

func TestAnUnreportedWriteBeforeARestartIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		level           uint32
		version         fsm.Version
		reported, write bool
	}{
		"an old version":            {level: fsm.FeatureLevel, version: 1, write: true},
		"the primary version":       {level: fsm.FeatureLevel, version: 2},
		"a use that was reported":   {level: fsm.FeatureLevel, version: 1, reported: true},
		"a level without the field": {level: 4, version: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRotated(t, c.level, hsm.HMACSHA256, "")
				time.Sleep(time.Second)
				at := r.call(fsm.OpMAC, c.version)
				if c.reported {
					r.wantSweepReport(time.Second, at, at)
				}
				r.restart()
				r.wantSweepReport(time.Second, timeIf(!c.reported, at), timeIf(c.write, at))
			})
		})
	}
}

func TestADestructionHearsOfAUseBeforeARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRotated(t, fsm.FeatureLevel, hsm.HMACSHA256, "")
		at := r.call(fsm.OpVerifyMAC, 1)
		r.restart()
		var used fsm.UsedVersion
		if err := r.guard.ReportUses(t.Context(), r.key(), r.keeping(&used)); err != nil || used.At != at || used.WroteAt != 0 {
			t.Errorf("the node reports %+v: %v", used, err)
		}
	})
}

// After a restore, the usage log can name keys that the state lacks.
func TestAUseOfAnUnknownKeyIsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRotated(t, fsm.FeatureLevel, hsm.HMACSHA256, "")
		at := r.call(fsm.OpVerifyMAC, 1)
		r.restart()
		r.guard.Config().State = newNode(t).machine.State
		r.wantSweepReport(time.Second, at, 0)
	})
}
