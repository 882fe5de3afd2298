package advice

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// StatusClient asks for the status.
type StatusClient interface {
	Status(context.Context, *vaultpb.StatusRequest, ...grpc.CallOption) (*vaultpb.StatusReply, error)
}

// Status returns the status and, apart from its alerts, the notices that the nodes have raised. It asks for no digests.
func Status(ctx context.Context, c StatusClient) (*vaultpb.StatusReply, []*vaultpb.Alert, error) {
	return StatusFor(ctx, c, &vaultpb.StatusRequest{SkipDigests: true})
}

// StatusFor is Status with the caller's request.
func StatusFor(ctx context.Context, c StatusClient, q *vaultpb.StatusRequest) (*vaultpb.StatusReply, []*vaultpb.Alert, error) {
	s, err := c.Status(metadata.AppendToOutgoingContext(ctx, alert.NoticesHeader, "1"), q)
	if err != nil {
		return nil, nil, err
	}
	isNotice := func(a *vaultpb.Alert) bool { return a.GetSeverity() == alert.Notice }
	notices := slices.DeleteFunc(slices.Clone(s.GetAlerts()), func(a *vaultpb.Alert) bool { return !isNotice(a) })
	s.Alerts = slices.DeleteFunc(s.GetAlerts(), isNotice)
	return s, notices, nil
}

// NoticeLines returns one line for each notice that Warnings does not describe already.
func NoticeLines(notices []*vaultpb.Alert) (lines []string) {
	for _, a := range notices {
		if !slices.ContainsFunc(wordings, func(w wording) bool { return w.condition == a.GetName() }) {
			lines = append(lines, quote.Line(fmt.Sprintf("%s; see: %s", a.GetWhat(), a.GetNext())))
		}
	}
	return lines
}
