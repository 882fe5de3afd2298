package keys

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
)

// revokeAtParents revokes the certificates of a CA whose compromise is recorded. Each is a request of its own, so that its parent
// checks the caller's rights, and one failure does not spare the rest.
func (in *response) revokeAtParents(ctx context.Context) ([]incident.Revocation, error) {
	name := in.key.GetName()
	all, err := in.analyst.FindRevocations(ctx, in.key)
	if err != nil {
		return nil, in.notRevoked(err, []string{
			"conclave ca revoke, for each certificate that " + suggest.Command("conclave incident %s", name) + " lists without --reason",
		})
	}
	if len(all) == 0 {
		return nil, nil
	}
	declined := in.env.Decide(ctx, fmt.Sprintf("The certificates of %s will be revoked permanently at its parents (%d), and relying "+
		"parties will refuse everything that it has issued.", name, len(all)))
	failures := make([]error, len(all))
	for n, r := range all { // a lost node delays each answer, so every parent gets its request before the command waits for any
		if failures[n] = declined; declined != nil {
			continue
		}
		r.Request.RequestId = warrant.NewRequestID(time.Now())
		r.Request.Reason = in.reason
		brief, cancel := context.WithTimeout(ctx, stepWait)
		_, failures[n] = in.client.RevokeIssued(brief, r.Request)
		cancel()
	}
	var first error
	var commands []string
	for n, r := range all {
		err := failures[n]
		if k := kind.Of(err); ctx.Err() == nil && (k == kind.BarrierPending || k == kind.Deadline || k == kind.Unavailable) {
			_, err = in.client.RevokeIssued(ctx, r.Request)
		}
		if err == nil {
			r.Step.State = "done"
			continue
		}
		if first == nil {
			first = err
		}
		commands = append(commands, r.Step.GetCommand())
	}
	if first != nil {
		return all, in.notRevoked(first, commands)
	}
	return all, nil
}

// notRevoked keeps the exit code of the cause.
func (in *response) notRevoked(cause error, commands []string) error {
	why := fmt.Sprintf("the compromise of %s is recorded, but its revocation is not in force at every parent: %s. Do not repeat "+
		"conclave incident with --reason, which would record any new version as compromised too. Have someone who may revoke at "+
		"the parent run: %s", in.key.GetName(), cli.OneLine(cause.Error()), strings.Join(commands, "; "))
	return kind.New(kind.Of(cause), why, nil)
}
