package node

import (
	"context"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

// renewalTrap stops a leader in the first renewal of some CAs, when the parent has signed and nothing is committed yet.
type renewalTrap struct {
	caught chan caughtRenewal

	mu    sync.Mutex
	armed []fsm.KeyName
}

type caughtRenewal struct {
	node        fsm.NodeID
	certificate []byte
}

func newRenewalTrap(w *world, cas ...fsm.KeyName) *renewalTrap {
	trap := &renewalTrap{armed: cas, caught: make(chan caughtRenewal, len(cas))}
	w.alter = func(p *process, c *vault.Config) {
		c.Proposer = trappedProposer{Proposer: c.Proposer, trap: trap, node: p.id}
	}
	return trap
}

// disarm reports whether the trap was armed for the CA.
func (t *renewalTrap) disarm(ca fsm.KeyName) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := slices.Index(t.armed, ca)
	if at >= 0 {
		t.armed = slices.Delete(t.armed, at, at+1)
	}
	return at >= 0
}

type trappedProposer struct {
	control.Proposer
	trap *renewalTrap
	node fsm.NodeID
}

func (p trappedProposer) Propose(ctx context.Context, raw []byte) (any, error) {
	entry, err := fsm.DecodeEntry(raw)
	if err != nil {
		return nil, err
	}
	if c, due := entry.Command.(fsm.ExecuteDue); due && c.Renewed != nil && p.trap.disarm(fsm.KeyName(c.Subject)) {
		p.trap.caught <- caughtRenewal{node: p.node, certificate: c.Renewed.Issued.Certificate}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return p.Proposer.Propose(ctx, raw)
}

// awaitScheduleAndKill lets the scheduler do what is due. It kills a leader that the trap has caught, and the leader of the
// second step after that, when the successor waits. Each kill leaves a file in the step's directory.
func (r *recorder) awaitScheduleAndKill() {
	r.within(time.Minute, "the scheduler has done what is due, or is caught", func() bool {
		schedule := r.state().Schedule()
		return len(r.trap.caught) > 0 || len(schedule.Due(fsm.TimeOf(time.Now()), 1, schedule.AwaitsRotation)) == 0
	})
	now := r.steps[r.step()]
	select {
	case caught := <-r.trap.caught:
		r.killLeader(caught.node)
		lost := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caught.certificate})
		r.must(os.WriteFile(filepath.Join(now, "killed-before-commit"), lost, 0o600))
		r.killAgainAt = r.step() + 2
	default:
		if r.killAgainAt != 0 && r.step() == r.killAgainAt {
			r.killLeader(r.leader().id)
			r.must(os.WriteFile(filepath.Join(now, "killed-while-publishing"), nil, 0o600))
		}
	}
	r.awaitSchedule()
}

// killLeader leaves the rest of the step to the other nodes.
func (r *recorder) killLeader(id fsm.NodeID) {
	r.t.Logf("step %d: killing the leader, %s", r.step(), id)
	r.kill(id)
	r.onlyNode = r.leader().id
}
