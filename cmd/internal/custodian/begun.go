package custodian

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// lookTime bounds one look at a node that is usually not running yet. The custodian waits this long for the first question.
const lookTime = 2 * time.Second

// Begun reports whether the request's epoch has begun, and the holder can follow it without answering. The evidence is a chain of rosters
// with the signatures of a threshold of custodians.
func (r Recovery) Begun(ctx context.Context, conn grpc.ClientConnInterface, h *Holder) bool {
	if _, pinned := h.Pinned(r.Plan.Contact.ClusterID); !pinned {
		return false
	}
	seen := slices.ContainsFunc(h.Pins(), func(p ceremony.Pin) bool { return p.Newest == r.Plan.Roster })
	if seen && r.Request.Timely(time.Now()) == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	once := Options{Pause: func(context.Context) error { return errors.New("not tried again") }}
	s, err := readStanding(ctx, newTalk(vaultpb.NewCeremoniesClient(conn), once, nil), h)
	return err == nil && r.versionIn(s.chain) > 0
}

// HasAgreed reports whether the identity file knows of the holder's answer to a request. Another copy of the file does not.
func (h *Holder) HasAgreed(r epoch.Request) bool {
	return slices.ContainsFunc(h.Pins(), func(p ceremony.Pin) bool { return p.Agreed == fsm.RosterHash(r.Begin.Roster) })
}

// AwaitBegin blocks until Begun.
func (r Recovery) AwaitBegin(ctx context.Context, conn grpc.ClientConnInterface, h *Holder, say Progress) error {
	say.sayf("Waiting for the operator to collect the answers and start %s. If it runs and nothing happens here, check that you can reach "+
		"%s, and that neither --addr nor CONCLAVE_ADDR names another address.", r.Request.Node().ID, list(r.Plan.Contact.Addresses))
	for pause := newTalk(nil, r.Options, nil).o.Pause; !r.Begun(ctx, conn, h); {
		if err := pause(ctx); err != nil {
			return fmt.Errorf("stopped while waiting for the node to start; run the same command to resume: %w", err)
		}
	}
	return nil
}

// checkEpoch refuses the request of an earlier incident, whose roster is in the cluster's chain too. It only guards against a mistake.
func (f *recoveryFlow) checkEpoch(ctx context.Context) error {
	if f.Request == nil {
		return nil
	}
	status, err := persist(ctx, f.talk, f.cluster.Status, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return fmt.Errorf("reading the status: %w", err)
	}
	if asked := f.Request.Begin.Epoch; status.GetEpoch() > asked {
		return badUsage("this request is from an earlier recovery (epoch %d), and the cluster is in epoch %d: ask the operator for the "+
			"current file", asked, status.GetEpoch())
	}
	return nil
}
