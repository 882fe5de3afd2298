package backup_test

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// million is how many keys a cluster can have.
const million = 1_000_000

// BenchmarkMillion measures backups of a full catalog: writing to a disk, verifying, and reading state and log with the custodians' key.
func BenchmarkMillion(b *testing.B) {
	c, small, _ := saved(b)
	source := fill(b, c, small)
	path := filepath.Join(b.TempDir(), "backup")
	size := int64(0)
	measure := func(name string, do func() error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := do(); err != nil {
					b.Fatal(err)
				}
			}
			if info, err := os.Stat(path); err == nil {
				size = info.Size()
			}
			b.SetBytes(size)
			b.ReportMetric(float64(size>>20), "MiB")
		})
	}
	measure("write", func() error {
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := backup.Write(f, source); err != nil {
			return err
		}
		return f.Sync()
	})
	measure("verify", func() error {
		f, err := backup.Open(path)
		if err != nil {
			return err
		}
		return f.Close()
	})
	f, err := backup.Open(path)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	content, err := f.Content(c.BackupKey())
	if err != nil {
		b.Fatal(err)
	}
	measure("state", func() error { _, err := content.State(); return err })
	measure("log", func() error {
		for _, err := range content.Events() {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// fill adds a million keys to what a small backup has.
func fill(b *testing.B, c *vaulttest.Cluster, small []byte) backup.Source {
	b.Helper()
	content, err := mustOpen(b, small).Content(c.BackupKey())
	if err != nil {
		b.Fatal(err)
	}
	before, err := content.State()
	if err != nil {
		b.Fatal(err)
	}
	var log [][]byte
	for event, err := range content.Events() {
		if err != nil {
			b.Fatal(err)
		}
		log = append(log, event)
	}
	var snapshot bytes.Buffer
	machine := fsm.New()
	if err := before.WriteSnapshot(&snapshot); err != nil {
		b.Fatal(err)
	}
	if err := machine.Restore(&snapshot); err != nil {
		b.Fatal(err)
	}
	log = slices.Grow(log, million)
	for i := range million - before.CountKeys().Living {
		entry, err := fsm.EncodeEntry(fsm.Entry{
			Command: fsm.CreateKey{
				ID: fsm.KeyID(uuid.NewString()), Name: fsm.KeyName(fmt.Sprintf("payments/region-%02d/key-%08d", i%20, i)), Algorithm: "ecdsa-p256",
				Material: fsm.Material{Generation: 1, HardwareSafe: true, PublicKey: make([]byte, 91), Blob: make([]byte, 160), MAC: make([]byte, 32)},
			},
			Actor: fsm.ActorOf(c.ID, fsm.RoleAdministrator, fmt.Sprint("a", i/5000)), RequestID: vaulttest.Request(),
		}.Stamped(fsm.TimeOf(time.Now())))
		if err != nil {
			b.Fatal(err)
		}
		r, events, err := machine.Apply(before.Applied()+uint64(i)+1, entry)
		if err != nil || r.Code != fsm.CodeOK {
			b.Fatal(r, err)
		}
		for _, e := range events {
			log = append(log, e.Encode())
		}
	}
	n := c.Node("n1")
	return backup.Source{
		State: machine.Publish(), Node: n.ID, Identity: n.Token.Identity(), Software: "bench", Now: time.Now(),
		Log: func(from uint64) iter.Seq2[[]byte, error] {
			return func(yield func([]byte, error) bool) {
				for _, event := range log[from:] {
					if !yield(event, nil) {
						return
					}
				}
			}
		},
	}
}
