package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ListCalendar implements vaultpb.ClusterServer.
func (s clusterServer) ListCalendar(ctx context.Context, r *vaultpb.ListCalendarRequest) (*vaultpb.ListCalendarReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListCalendarReply, error) {
		if r.GetAlert() != "" && !slices.ContainsFunc(alert.Rules, func(rule alert.Rule) bool { return rule.Name == r.GetAlert() }) {
			return nil, fmt.Errorf("%w: there is no alert %.60q; see: conclave alerts", control.ErrInvalid, r.GetAlert())
		}
		p, err := s.vault.Calendar.List(ctx, c, calendar.Query{
			Within: duration(r.GetWithin()), NeedsWork: r.GetNeedsWork(), Alert: r.GetAlert(),
			Token: r.GetPageToken(), Size: int(r.GetPageSize()),
		})
		return &vaultpb.ListCalendarReply{
			Items: each(p.Entries, calendarEntryToPB), NextPageToken: p.Next, Index: p.Index, Partial: p.Partial,
			SilentNodes: each(p.Silent, func(id fsm.NodeID) string { return string(id) }),
		}, err
	})
}

func calendarEntryToPB(e calendar.Entry) *vaultpb.CalendarEntry {
	pb := &vaultpb.CalendarEntry{
		Kind: string(e.Kind), Name: e.Name, Key: string(e.Key()), Version: uint32(e.Version), Id: e.ID, Role: string(e.Role),
		EndsAt: stamp(e.At), Ended: e.Past, LastUsedAt: stamp(e.LastUse), RenewsItself: e.Renews, Command: e.Command(),
		Alert: e.Alert, Addresses: e.Addresses, Detail: e.Detail,
	}
	if e.Alert != "" {
		pb.Severity = alert.Alert{Name: e.Alert}.Rule().Severity
	}
	return pb
}
