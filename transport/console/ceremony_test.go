package console_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAReappointmentShowsEachApprover(t *testing.T) {
	c := transporttest.Start(t, "n1")
	later := timestamppb.New(time.Now().Add(time.Hour))
	open := &vaultpb.Ceremony{Purpose: "appointment", Phase: "sign", ExpiresAt: later, Appointment: &vaultpb.Appointment{
		Approvers: []*vaultpb.Reappointment{
			{Record: &vaultpb.Certificate{Role: "user", Name: "olga", KeySha256: strings.Repeat("ab", 32), NotAfter: later}},
			{Record: &vaultpb.Certificate{Role: "auditor", Name: "otto", KeySha256: strings.Repeat("cd", 32), NotAfter: later}},
		},
	}}
	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, lists := req.(*vaultpb.ListCeremoniesRequest); lists {
			return &vaultpb.ListCeremoniesReply{Ceremonies: []*vaultpb.Ceremony{open}}, nil
		}
		return handle(ctx, req)
	})
	v, _, _ := locally(t, c, c.AdminCertificate)
	v.get("ceremonies").says("Reappoint expired approvers", "otto (auditor) can approve again",
		"abab-abab", "cdcd-cdcd", "appoint --approver olga.csr --approver auditor=otto.csr --identity", "!becomes an administrator")
}
