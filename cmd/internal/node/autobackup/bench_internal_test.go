//go:build linux

package autobackup

import (
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// BenchmarkDay runs a daily schedule over 100,000 keys, of which some are in use. An iteration is one minute, in
// which a key is created or suspended. Run it with -benchtime 1440x.
func BenchmarkDay(b *testing.B) {
	for _, inUse := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("in-use=", inUse), func(b *testing.B) {
			n := newSimulated(b)
			var used []fsm.UsedVersion
			for i := range 100_000 {
				n.now = n.now.Add(time.Second)
				used = append(used, fsm.UsedVersion{Key: n.create(i), Version: 1})
			}
			cfg := config.Backup{Every: 24 * time.Hour, Directory: b.TempDir(), Keep: 7}
			s := NewSchedule(cfg, "n1", filepath.Join(b.TempDir(), "notes"), slog.New(slog.DiscardHandler))
			s.now = func() time.Time { return n.now }
			minute, cpu := 0, time.Duration(0)
			for b.Loop() {
				n.now = n.now.Add(time.Minute)
				if s.last.Increment == 0 { // once after each backup: further uses would change the same records
					n.use(used[:inUse])
				}
				if minute++; minute%2 == 0 {
					n.create(len(used) + minute)
				} else {
					n.apply(fsm.ChangeKey{Name: keyName(minute * 61), Action: fsm.ActionSuspend, Reason: "benchmark"})
					n.apply(fsm.CompleteBarrier{Restriction: n.index})
				}
				n.Publish()
				cpu -= cpuTime(b)
				s.saveIncrement(b.Context(), n)
				s.saveBackup(b.Context(), n)
				s.saveRestrictions(b.Context(), n)
				cpu += cpuTime(b)
				if s.last.covered() != n.State().Tree().Size || s.Status().Error != "" {
					b.Fatalf("minute %d is not saved: %+v", minute, s.Status())
				}
			}
			days := float64(minute) / (24 * 60)
			b.ReportMetric(cpu.Seconds()/days, "CPU-s/day")
			b.ReportMetric(float64(n.written)/1e6/days, "MB/day")
			b.ReportMetric(float64(n.backups)/days, "backups/day")
			b.ReportMetric(float64(s.last.size)/1e6, "MB/backup")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// simulated is a Source without Raft, whose lifecycle log is in memory.
type simulated struct {
	*fsm.Machine
	b       *testing.B
	c       *vaulttest.Cluster
	now     time.Time
	index   uint64
	log     [][]byte
	written counter
	backups int
}

func newSimulated(b *testing.B) *simulated {
	c := vaulttest.Start(b)
	from := c.Node("n1").Backups
	s := from.State()
	n := &simulated{Machine: fsm.Continue(s), b: b, c: c, now: time.Now(), index: s.Applied()}
	if err := from.EachEvent(b.Context(), 0, s.Tree().Size, func(e fsm.Event) { n.log = append(n.log, e.Encode()) }); err != nil {
		b.Fatal(err)
	}
	return n
}

func (n *simulated) apply(c fsm.Command) {
	id := fsm.RequestID(warrant.NewRequestID(n.now))
	entry, err := fsm.EncodeEntry(fsm.Entry{Command: c, Actor: n.c.Admin.ID, RequestID: id}.Stamped(fsm.TimeOf(n.now)))
	if err != nil {
		n.b.Fatal(err)
	}
	n.index++
	r, events, err := n.Apply(n.index, entry)
	if err != nil || r.Code != fsm.CodeOK {
		n.b.Fatal(r, err)
	}
	for _, e := range events {
		n.log = append(n.log, e.Encode())
	}
}

func keyName(i int) fsm.KeyName {
	return fsm.KeyName(fmt.Sprintf("payments/region-%02d/key-%08d", i%20, i))
}

func (n *simulated) create(i int) fsm.KeyID {
	id := fsm.KeyID(uuid.NewString())
	n.apply(fsm.CreateKey{ID: id, Name: keyName(i), Algorithm: "ecdsa-p256", Material: fsm.Material{
		Generation: 1, HardwareSafe: true, PublicKey: make([]byte, 91), Blob: make([]byte, 160), MAC: make([]byte, 32),
	}})
	return id
}

func (n *simulated) use(versions []fsm.UsedVersion) {
	for i := range versions {
		versions[i].At = fsm.TimeOf(n.now)
	}
	for some := range slices.Chunk(versions, 1000) {
		n.apply(fsm.RecordUse{Node: "n1", Versions: some})
	}
}

func (n *simulated) source() backup.Source {
	log := func(from uint64) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, event := range n.log[from:] {
				if !yield(event, nil) {
					return
				}
			}
		}
	}
	return backup.Source{State: n.State(), Log: log, Node: "n1", Identity: n.c.Node("n1").Token.Identity(), Software: "bench", Now: n.now}
}

func (*simulated) AwaitsAdmission() bool { return false }

func (n *simulated) SaveBase(_ context.Context, w io.Writer) (backup.Manifest, *backup.Base, error) {
	n.backups++
	m, err := backup.Write(io.MultiWriter(w, &n.written), n.source())
	return m, backup.NewBase(n.State()), err
}

func (n *simulated) SaveIncrement(_ context.Context, w io.Writer, base *backup.Base) (backup.Manifest, error) {
	return backup.WriteIncrement(io.MultiWriter(w, &n.written), n.source(), base)
}

func (n *simulated) SaveRestrictions(_ context.Context, w io.Writer, since uint64) (backup.Manifest, error) {
	return backup.WriteRestrictions(io.MultiWriter(w, &n.written), n.source(), since)
}

func (n *simulated) EachEvent(_ context.Context, leaf, size uint64, visit func(fsm.Event)) error {
	for _, data := range n.log[leaf:size] {
		e, err := fsm.DecodeEvent(data)
		if err != nil {
			return err
		}
		visit(e)
	}
	return nil
}
