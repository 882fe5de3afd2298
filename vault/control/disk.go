package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/space"
)

const (
	kindDisk = "disk" // a call between nodes
	// diskPeriod is how often a leader asks how the nodes' disks are.
	diskPeriod = 5 * time.Second
)

// ErrDisk: a node's disk is nearly full, so nothing is added to the state that every node keeps.
var ErrDisk = errors.New("nothing can be added")

// Room is what the nodes' disks have left for the state. All nodes keep the same, so they would be full together, and what matters then could not be written.
type Room struct {
	plane *Plane
	full  atomic.Pointer[fullDisks] // as this leader heard last
}

// fullDisks are the members whose disks are nearly full, with what they said.
type fullDisks map[fsm.NodeID]string

// watch asks all members while this node leads. Who does not answer is not waited for: a dead node's disk is no reason to make no keys.
func (r *Room) watch(ctx context.Context) error {
	p := r.plane
	tick := time.NewTicker(diskPeriod)
	defer tick.Stop()
	for {
		full := fullDisks{}
		if s := p.State(); p.Leads() {
			for _, one := range AskAll(ctx, p, s, r.troubleOf) {
				maps.Copy(full, one)
			}
		}
		r.full.Store(&full)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// troubleOf a member; empty if it has space, does not say, or is to leave.
func (r *Room) troubleOf(ctx context.Context, n fsm.Node) fullDisks {
	if n.RemovedAt != 0 {
		return nil
	}
	disk, err := Ask[space.Report](ctx, r.plane, n.ID, kindDisk, struct{}{})
	if err != nil || !disk.Low {
		return nil
	}
	return fullDisks{n.ID: disk.Trouble()}
}

// admit refuses an entry that makes the state larger while there is no room. One that was executed before has its first answer.
func (r *Room) admit(e fsm.Entry) error {
	s := r.plane.State()
	if !s.Grows(e.Command) {
		return nil
	}
	err := r.Left()
	if err != nil {
		if first, _, bug := r.plane.preview(s, e.Stamped(fsm.TimeOf(r.plane.Now()))); bug == nil && first.Repeat {
			return nil
		}
	}
	return err
}

// Left refuses what makes the state larger while the disk of this node, or, as the leader knows it, of another one, is nearly full.
func (r *Room) Left() error {
	p, full := r.plane, fullDisks{}
	if others := r.full.Load(); others != nil {
		maps.Copy(full, *others)
	}
	if own := p.Disk.Report(); own.Low {
		full[p.Node] = own.Trouble()
	}
	if len(full) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(full))
	say := make([]string, len(names))
	for i, n := range names {
		say[i] = fmt.Sprintf("%s: %s", n, full[n])
	}
	return fmt.Errorf("%w while a node has no space for it (%s); free space on %s, or enlarge the disk. Using, suspending and revoking keys goes on",
		ErrDisk, strings.Join(say, "; "), joined(names))
}

func joined(nodes []fsm.NodeID) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = string(n)
	}
	return strings.Join(names, ", ")
}
