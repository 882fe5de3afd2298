package api

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// alerts merges the conditions of a status with the events that the caller may see. Within a severity, the events come first.
func (s clusterServer) alerts(ctx context.Context, c policy.Principal, st members.Status) (alerts, notices []*vaultpb.Alert) {
	var applied uint64
	for _, n := range st.Nodes {
		applied = max(applied, n.Applied)
	}
	alerts = each(s.vault.Misuse.Open(ctx, c, applied), misuseToPB)
	for _, a := range st.Alerts {
		if a.IsNotice() {
			notices = append(notices, alertToPB(a))
		} else {
			alerts = append(alerts, alertToPB(a))
		}
	}
	severities := []string{alert.Critical, alert.Warning}
	slices.SortStableFunc(alerts, func(a, b *vaultpb.Alert) int {
		return slices.Index(severities, a.GetSeverity()) - slices.Index(severities, b.GetSeverity())
	})
	return alerts, notices
}

func misuseToPB(m *fsm.Misuse) *vaultpb.Alert {
	r := alert.EventRuleOf(m.Kind)
	what, next := alert.DescribeEvent(m)
	return &vaultpb.Alert{
		Name: string(m.Kind), Severity: alert.SeverityOf(m), Since: stamp(m.First), What: what, Why: r.Why, Next: next,
		Event: &vaultpb.AlertEvent{
			Id: m.ID, Actor: string(m.Who), Key: string(m.Key), Version: uint32(m.Version), Action: m.Action, Credential: m.Credential,
			Address: m.Address, Count: m.Count, LastAt: stamp(m.Last), Cause: m.Detail, Folded: m.Folded,
		},
	}
}

// AcknowledgeAlert implements vaultpb.ClusterServer.
func (s clusterServer) AcknowledgeAlert(ctx context.Context, r *vaultpb.AcknowledgeAlertRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		done, err := s.vault.Misuse.Acknowledge(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetId())
		return &vaultpb.OrderReply{Index: done.Index}, err
	})
}

// setDecoy is UpdateKey for the decoy mark. It is a command of its own, because the event of an update is in the key's history.
func (s keysServer) setDecoy(ctx context.Context, c policy.Principal, r *vaultpb.UpdateKeyRequest) (*vaultpb.KeyReply, error) {
	if !proto.Equal(r, &vaultpb.UpdateKeyRequest{RequestId: r.GetRequestId(), Name: r.GetName(), Decoy: new(r.GetDecoy())}) {
		return nil, fmt.Errorf("%w: the decoy mark cannot be combined with other changes or conditions", control.ErrInvalid)
	}
	name := fsm.KeyName(r.GetName())
	done, err := s.vault.Control.Order(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.SetDecoy{Name: name, Decoy: r.GetDecoy()})
	if err != nil {
		return nil, err
	}
	k, _ := s.vault.Control.State().Key(name) // the command has found it, and a destroyed key leaves a record
	reply := &vaultpb.KeyReply{Key: s.keyWithUses(k), Index: done.Index}
	reply.Key.Decoy = s.vault.Misuse.ShowsDecoy(c, name)
	return reply, nil
}
