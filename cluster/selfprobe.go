package cluster

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/internal/space"
)

// look is one observation of a disk or HSM probe. It holds how long the probe has taken so far and, if the probe has returned, its error.
type look struct {
	took time.Duration
	err  error
}

// keepProbing runs probe repeatedly until ctx ends. Once per lookPeriod it calls note, with either the probe's result or the time for which
// the probe has been hanging. A probe cannot be cancelled, so it runs in its own goroutine, which is started by spawn. The next probe does
// not begin until the previous probe has returned.
func keepProbing(ctx context.Context, spawn func(func()), probe func() error, note func(look)) {
	var began time.Time // zero while no probe is under way
	returned := make(chan look, 1)
	for next := time.Now().Add(lookPeriod); pause(ctx, time.Until(next)); {
		now := time.Now()
		if next = now.Add(lookPeriod); began.IsZero() {
			began = now
			spawn(func() {
				err := probe()
				returned <- look{time.Since(now), err}
			})
		}
		select {
		case l := <-returned:
			began = time.Time{}
			note(l)
		case <-time.After(lookPeriod):
			note(look{took: time.Since(began)})
		case <-ctx.Done():
			return
		}
	}
}

// probeDevice checks the HSM device periodically until ctx ends. Each check makes a signature with the node's key, as every new connection
// must.
func (n *Node) probeDevice(ctx context.Context) error {
	// The signature cannot be misused, because this text is not a valid message in any protocol.
	digest := sha256.Sum256([]byte("conclave/v1/fitness"))
	sign := func() error {
		_, err := n.cfg.Key.Sign(rand.Reader, digest[:], crypto.SHA256)
		return err
	}
	var seen uint64
	// Nothing waits for this goroutine: a device that hangs must not keep the node from stopping.
	keepProbing(ctx, func(f func()) { go f() }, sign, func(l look) {
		losses := n.cfg.DeviceLosses()
		if l.err != nil || l.took >= lookPeriod || losses != seen {
			if !n.parts.fitness().DeviceFails {
				n.log.Warn("the HSM has failed a check", "err", l.err, "took", l.took, "losses", losses)
			}
			n.parts.noteDeviceProbeFailure()
		}
		seen = losses
	})
	return nil
}

// probeDisk periodically measures an fsync on the disk that holds raft's storage. Otherwise an idle node would discover a bad disk only
// when a revocation or an election needs to write to it.
func (n *Node) probeDisk(ctx context.Context) error {
	sync := n.disk.newFsyncProbe(n.cfg.DataDir)
	if n.cfg.Storage != nil {
		if sync = n.cfg.Storage.Sync; sync == nil {
			sync = func() error { return nil }
		}
	}
	// Shutdown waits for a running disk probe, but only after the node has handed over its leadership.
	keepProbing(ctx, n.teller.all.Go, sync, func(l look) {
		if l.err != nil && !space.Full(l.err) { // a full disk has its own alert
			if !n.parts.fitness().DiskSlow {
				n.log.Warn("the disk has failed a check", "err", l.err)
			}
			l.took = max(l.took, stalledSync)
		}
		// If one of raft's own writes is waiting for the disk, count that too. Such a write takes two fsyncs, so its time is halved.
		n.parts.noteSync(max(l.took, n.disk.fault.Waiting()/2))
	})
	return nil
}

// newFsyncProbe returns the disk probe: a function that writes to a scratch file and syncs it. The file is unlinked as soon as it is
// created. The probe shares no lock with raft's writes.
func (d *disk) newFsyncProbe(dir string) func() error {
	var scratch *os.File
	return func() (err error) {
		if scratch == nil {
			path := filepath.Join(dir, "probe")
			if scratch, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
				return nil // running out of file descriptors is not a disk fault; the next probe tries again
			}
			d.files = append(d.files, scratch)
			if err := os.Remove(path); err != nil {
				return err
			}
		}
		_, err = scratch.WriteAt([]byte(rand.Text()), 0)
		return errors.Join(err, scratch.Sync())
	}
}
