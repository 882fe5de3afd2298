package pipeline

import (
	"context"

	"google.golang.org/protobuf/proto"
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
