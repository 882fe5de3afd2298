package api

import (
	"context"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// These handlers read no record from the vault. Each inner call passes the pipeline, which authorizes, charges and records it as the
// caller's own.

// onBehalf passes a request's metadata on, so that the records of the inner calls have its request id.
func onBehalf(ctx context.Context) context.Context {
	received, _ := metadata.FromIncomingContext(ctx)
	return metadata.NewOutgoingContext(ctx, received)
}

// AnalyseIncident implements vaultpb.AccessServer.
func (s accessServer) AnalyseIncident(ctx context.Context, r *vaultpb.AnalyseIncidentRequest) (*vaultpb.AnalyseIncidentReply, error) {
	policy.Note(ctx, fsm.ReadKey)
	return incident.New(s.inside, time.Now()).Incident(onBehalf(ctx), r)
}

// AnalyseDismissal implements vaultpb.AccessServer.
func (s accessServer) AnalyseDismissal(ctx context.Context, r *vaultpb.AnalyseDismissalRequest) (*vaultpb.AnalyseDismissalReply, error) {
	policy.Note(ctx, fsm.ReadCertificates)
	name := fsm.HolderName(s.vault.Control.State().Cluster().ID, fsm.Role(r.GetRole()), r.GetName())
	return incident.New(s.inside, time.Now()).Dismissal(onBehalf(ctx), &vaultpb.AnalyseDismissalRequest{
		Role: r.GetRole(), Name: name, Serial: pki.SerialOf(r.GetSerial()),
	})
}
