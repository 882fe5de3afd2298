package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// cutOff returns the version below which the job signs off a key, or 0. It is not simply today's primary version: if the
// key was rotated during the re-encryption, the first rows were moved to a version that is old by now.
func (j job) cutOff(k *vaultpb.Key) uint32 {
	if j.Below > k.GetPrimaryVersion() {
		return 0
	}
	below := j.Below
	for _, v := range k.GetVersions() {
		activated := v.GetActivatedAt() != nil && v.GetActivatedAt().AsTime().Before(j.ReplacedBefore)
		if activated && v.GetVersion() <= k.GetPrimaryVersion() {
			below = max(below, v.GetVersion())
		}
	}
	return below
}

// contradiction says what has happened to a version that the job's statement does not account for, or returns "".
// Otherwise a repeated or continued job would erase the evidence that a version is needed.
func (j job) contradiction(v *vaultpb.VersionDependants) string {
	f := v.GetFinish()
	withdrawn := f.GetWithdrawnAt() != nil && fsm.SignOffCause(f.GetWithdrawnFor()) != fsm.WithdrawnRestored
	switch {
	case f.GetFinished() && f.GetWithdrawnAt() == nil:
		return ""
	case withdrawn && f.GetWithdrawnAt().AsTime().After(j.ReplacedBefore):
		return advice.Withdrawal(f)
	case j.ReplacedBefore.IsZero():
		return ""
	}
	for _, c := range v.GetCallers() {
		if advice.Writes(c) && c.GetLast().AsTime().After(j.ReplacedBefore) {
			return advice.CallerName(c) + " wrote with it after the cut-off"
		}
	}
	if at := v.GetLateWriteAt(); at != nil && at.AsTime().After(j.ReplacedBefore) { // the writer's name is lost or hidden
		return "it was written with, or was the primary version, after the cut-off"
	}
	return ""
}

// keySignOffResult is what a sign-off in bulk, or its dry run, did to one key.
type keySignOffResult struct {
	reply   *vaultpb.SignOffReply // nil: nothing was sent
	covered []*vaultpb.VersionDependants
	detail  string
}

// signOffKey signs off the versions below the chosen one, but stops at the first that contradicts the statement.
func (j job) signOffKey(ctx context.Context, c *client.Client, k chosenKey, dry bool) (keySignOffResult, error) {
	var out keySignOffResult
	answer := advice.ListDependants(ctx, c, &vaultpb.ListDependantsRequest{Name: k.Name})
	if answer.Err != nil {
		return out, answer.Err
	}
	req := &vaultpb.SignOffRequest{Name: k.Name, Below: k.Below, Reason: j.Reason, DryRun: dry}
	var stopped string
	for _, v := range answer.Items {
		if v.GetVersion() >= k.Below {
			break
		}
		if why := j.contradiction(v); why != "" {
			stopped = fmt.Sprintf("stopped at version %d (%s); check it, and use conclave key sign-off", v.GetVersion(), why)
			req.Below = v.GetVersion()
			break
		}
		out.covered = append(out.covered, v)
	}
	if len(out.covered) == 0 {
		out.detail = cmp.Or(stopped, "it has no version to sign off")
		return out, nil
	}
	var err error
	out.reply, err = c.SignOff(ctx, req)
	out.detail = signOffDetail(req, out.reply)
	if len(out.reply.GetNeeds()) > 0 {
		out.detail += ", after approval"
	}
	if stopped != "" {
		out.detail += "; " + stopped
	}
	return out, err
}

// planSignOffs tries each key, and names the callers for whom the job speaks.
func (j job) planSignOffs(ctx context.Context, b *batch, c *client.Client, plan []keyResult) error {
	if err := checkFinishedLevel(ctx, c, "a sign-off"); err != nil {
		return err
	}
	results := make([]keySignOffResult, len(plan))
	err := b.Each(ctx, len(plan), func(i int) (err error) {
		if plan[i].Result == resultWouldSkip {
			return nil
		}
		results[i], err = j.signOffKey(ctx, c, j.Keys[i], true)
		plan[i].Detail = results[i].detail
		switch {
		case keybatch.StopsAll(err):
			return err
		case err != nil:
			plan[i].Result = "would fail"
			plan[i].Detail = cli.OneLine(err.Error())
		case results[i].reply == nil:
			plan[i].Result = resultWouldSkip
		}
		return nil
	})
	if err != nil {
		return err
	}
	var covered []*vaultpb.VersionDependants
	for _, r := range results {
		if r.reply != nil {
			covered = append(covered, r.covered...)
		}
	}
	impact.WarnOfCallers(b.env, "the sign-off speaks for these callers", covered, advice.Callers)
	withdrawn := slices.DeleteFunc(covered, func(v *vaultpb.VersionDependants) bool {
		return v.GetFinish().GetWithdrawnAt() == nil
	})
	if len(withdrawn) > 0 {
		b.env.Say("warning: an earlier sign-off was withdrawn for %s", advice.SomeVersions(withdrawn))
	}
	if slices.ContainsFunc(results, func(r keySignOffResult) bool { return r.reply.GetCallersIncomplete() }) {
		b.env.Say(callersIncomplete)
	}
	return nil
}

func (j job) signOff(ctx context.Context, c *client.Client, k chosenKey) (result, detail string, err error) {
	out, err := j.signOffKey(ctx, c, k, false)
	if out.reply == nil {
		return resultSkipped, out.detail, err
	}
	return resultDone, out.detail, cmp.Or(err, keybatch.AwaitForce(ctx, c, out.reply.GetKey()))
}
