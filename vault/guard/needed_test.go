package guard_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// reporter is a node in virtual time, whose key k has one version at first.
type reporter struct {
	*counted
	t *testing.T
}

func withReporter(t *testing.T, name string, test func(reporter)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			n.create("k", hsm.AES256GCM, "bob")
			test(reporter{n.counting(t), t})
		})
	})
}

func (r reporter) key() *fsm.Key { return r.machine.State().KeyRecord("k") }

func (r reporter) rotate() {
	k := r.key()
	next := fsm.Version(len(k.Versions) + 1)
	binding := hsm.Binding{ClusterID: r.cluster, KeyID: string(k.ID), Version: uint32(next), Algorithm: hsm.AES256GCM}
	w, err := r.token.Generate(r.t.Context(), binding, false)
	want(r.t, err, nil)
	material := fsm.Material{Generation: w.Binding.Generation, Blob: w.Blob, MAC: w.MAC}
	r.apply(fsm.RotateKey{Name: "k", ID: k.ID, Version: next, Material: material})
}

// call has bob use version 1, a second later. The HSM answers with result.
func (r reporter) call(op fsm.Action, result error) {
	r.t.Helper()
	time.Sleep(time.Second)
	_, err := r.guard.Use(r.t.Context(), guard.Request{Caller: r.bob, Op: op, Name: "k", Version: 1},
		func(context.Context, guard.Key, guard.Selected) error {
			if r.between != nil {
				r.between()
			}
			return result
		})
	want(r.t, err, result)
}

// sweep returns what the next sweep reports about version 1.
func (r reporter) sweep() (used fsm.UsedVersion) {
	r.t.Helper()
	time.Sleep(guard.SweepEvery)
	want(r.t, r.guard.Sweep(r.t.Context(), time.Now(), r.into(&used)), nil)
	return used
}

// collect returns what the node reports about version 1 when it is asked.
func (r reporter) collect() (used fsm.UsedVersion) {
	r.t.Helper()
	time.Sleep(time.Second)
	want(r.t, r.guard.ReportUses(r.t.Context(), r.key(), r.into(&used)), nil)
	return used
}

func (r reporter) into(used *fsm.UsedVersion) func(context.Context, fsm.Command) error {
	return func(ctx context.Context, cmd fsm.Command) error {
		if report, is := cmd.(fsm.RecordUse); is {
			*used = report.Versions[0]
		}
		return r.say(ctx, cmd)
	}
}

// crash leaves the next process only the usage log.
func (r reporter) crash() reporter {
	r.stopUses()
	r.recordingIn(r.uses)
	return reporter{r.counting(r.t), r.t}
}

// readElsewhere is another node's report of a read.
func (r reporter) readElsewhere() {
	time.Sleep(time.Second)
	read := fsm.UsedVersion{Key: r.key().ID, Version: 1, At: fsm.TimeOf(time.Now())}
	want(r.t, r.say(r.t.Context(), fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{read}}), nil)
}

func (r reporter) wantSkipped(wanted bool) {
	r.t.Helper()
	at := r.machine.State().Schedule().WriteMissedByRewrapAt(r.key(), r.key().VersionRecord(1))
	if at.IsZero() == wanted {
		r.t.Errorf("a range skips the version: %t, want %t", !wanted, wanted)
	}
}

func TestALateWriteIsReported(t *testing.T) {
	withReporter(t, "until a rewrap, and again after it", func(r reporter) {
		r.rotate()
		r.call(fsm.OpEncrypt, nil)
		if used := r.sweep(); used.By != r.bob.ID {
			r.t.Errorf("the report does not name the caller: %+v", used)
		}
		r.wantSkipped(true)
		r.call(fsm.OpRewrap, nil)
		r.collect()
		r.wantSkipped(false)
		r.call(fsm.OpEncrypt, nil)
		r.sweep()
		r.wantSkipped(true)
	})
	withReporter(t, "when the version is primary again", func(r reporter) {
		r.rotate()
		r.apply(fsm.UpdateKey{Name: "k", Revision: r.key().Revision, Primary: 1})
		r.call(fsm.OpEncrypt, nil)
		r.sweep()
		r.wantSkipped(true)
	})
	withReporter(t, "with a slow clock", func(r reporter) {
		r.skew.Store(int64(-time.Minute))
		r.rotate()
		r.call(fsm.OpEncrypt, nil)
		r.sweep()
		r.wantSkipped(true)
	})
	withReporter(t, "unless a rotation overtook the call", func(r reporter) {
		r.between = r.rotate
		r.call(fsm.OpEncrypt, nil)
		if used := r.sweep(); used.At.IsZero() || !used.WroteAt.IsZero() {
			r.t.Errorf("reported: %+v", used)
		}
	})
}

func TestARewrapIsNotDropped(t *testing.T) {
	for name, meanwhile := range map[string]func(reporter){
		"when a report fails": func(r reporter) {
			lost := errors.New("no quorum")
			want(r.t, r.guard.ReportUses(r.t.Context(), r.key(), func(context.Context, fsm.Command) error { return lost }), lost)
		},
		"when the cluster knows of a later use": func(r reporter) {
			r.readElsewhere()
			r.sweep()
		},
	} {
		withReporter(t, name, func(r reporter) {
			r.rotate()
			r.call(fsm.OpEncrypt, nil)
			r.sweep()
			r.call(fsm.OpRewrap, nil)
			meanwhile(r)
			r.wantSkipped(true)
			if used := r.collect(); used.By != r.bob.ID {
				r.t.Errorf("the report does not name the caller: %+v", used)
			}
			r.wantSkipped(false)
		})
	}
}

func TestARestartTakesTheOperationFromTheUsageLog(t *testing.T) {
	for name, c := range map[string]struct {
		before func(reporter)
		skips  bool
	}{
		"a read":           {func(r reporter) { r.call(fsm.OpDecrypt, nil) }, false},
		"a rewrap":         {func(r reporter) { r.call(fsm.OpRewrap, nil) }, false},
		"a write":          {func(r reporter) { r.call(fsm.OpEncrypt, nil) }, true},
		"a write and read": {func(r reporter) { r.call(fsm.OpEncrypt, nil); r.call(fsm.OpDecrypt, nil) }, true},
		"a write that a rewrap has followed": {func(r reporter) {
			r.call(fsm.OpEncrypt, nil)
			r.sweep()
			r.call(fsm.OpRewrap, nil)
		}, false},
		"a write before another node's read": {func(r reporter) {
			time.Sleep(2 * time.Minute)
			r.call(fsm.OpEncrypt, nil)
			r.readElsewhere()
		}, true},
		"a write with a slow clock": {func(r reporter) {
			r.skew.Store(int64(-time.Minute))
			r.call(fsm.OpEncrypt, nil)
		}, true},
	} {
		withReporter(t, name, func(r reporter) {
			r.call(fsm.OpEncrypt, nil) // as the primary version
			r.rotate()
			c.before(r)
			r = r.crash()
			r.sweep()
			r.wantSkipped(c.skips)
		})
	}
	withReporter(t, "a reported call that a rotation overtook", func(r reporter) {
		r.between = func() {
			r.rotate()
			time.Sleep(time.Millisecond)
		}
		r.call(fsm.OpEncrypt, nil)
		r.sweep()
		r = r.crash()
		r.sweep()
		r.wantSkipped(false)
	})
	withReporter(t, "the caller", func(r reporter) {
		r.rotate()
		r.apply(fsm.SignOff{Name: "k", Below: 2})
		r.call(fsm.OpDecrypt, nil)
		r = r.crash()
		r.sweep()
		if kept := r.key().VersionRecord(1).Kept; kept == nil || kept.Caller != r.bob.ID {
			r.t.Errorf("kept: %+v", kept)
		}
	})
}

func TestARejectedInputIsNoUse(t *testing.T) {
	withReporter(t, "before or after a restart", func(r reporter) {
		r.rotate()
		r.apply(fsm.SignOff{Name: "k", Below: 2})
		r.call(fsm.OpDecrypt, hsm.ErrVerify)
		if used := r.collect(); !used.At.IsZero() {
			r.t.Errorf("reported: %+v", used)
		}
		r = r.crash()
		if used := r.collect(); !used.At.IsZero() {
			r.t.Errorf("reported after a restart: %+v", used)
		}
	})
}

func TestAUseAfterASearchIsReportedAtOnce(t *testing.T) {
	withReporter(t, "and keeps the version", func(r reporter) {
		r.rotate()
		r.call(fsm.OpDecrypt, nil)
		r.sweep() // the next use would not be due for a long time
		r.apply(fsm.SignOff{Name: "k", Below: 2})
		search := fsm.UsedVersion{Key: r.key().ID, Version: 1, Searched: true}
		want(r.t, r.say(r.t.Context(), fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{search}}), nil)
		r.skew.Store(int64(-time.Minute))
		r.call(fsm.OpDecrypt, nil)
		r.sweep()
		if kept := r.key().VersionRecord(1).Kept; kept == nil || kept.Cause != fsm.BecauseUsed {
			r.t.Errorf("kept: %+v", kept)
		}
	})
}
