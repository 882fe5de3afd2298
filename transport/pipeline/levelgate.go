package pipeline

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
)

// checkLevel refuses a call that a cluster below fsm.ServingLevel does not serve. Every protocol calls the API through the pipeline, so
// this is the only gate. Leases, health checks and the cluster's own keys do not pass it, because the calls before the raise need them.
func (s *Pipeline) checkLevel(ctx context.Context, method string, request proto.Message) error {
	if _, ofAPI := s.api.Methods[method]; !ofAPI || s.door.state().ServesApplications() {
		return nil
	}
	works := func() bool { return s.api.BeforeRaise != nil && s.api.BeforeRaise(s.door.state(), method, request) }
	if works() {
		return nil
	}
	// The check catches up with the leader, and the newer state may show that the call works after all.
	if err := s.cfg.Vault.Control.CheckServingLevel(ctx); err != nil && !works() {
		return err
	}
	return nil
}

// adviseServingLevel corrects the advice in a refusal for a feature that the cluster's level lacks. The state machine names the next level,
// and its texts cannot change. A raise to that level would end the rollback, and the cluster would still serve nothing.
func (d *door) adviseServingLevel(err error) error {
	if err == nil || d.state == nil || d.state().FeatureLevel()+1 >= fsm.ServingLevel {
		return err
	}
	next, message := suggest.Command("conclave level raise %d", d.state().FeatureLevel()+1), kind.Received(err).Error()
	if !strings.Contains(message, next) {
		return err
	}
	message = strings.ReplaceAll(message, next, suggest.Command("conclave level raise %d", fsm.ServingLevel))
	return kind.New(kind.Of(err), message, kind.Metadata(err))
}
