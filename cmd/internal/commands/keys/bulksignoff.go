package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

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
	withdrawn := f.GetWithdrawnAt() != nil && fsm.FateCause(f.GetWithdrawnFor()) != fsm.BecauseRestored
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
	reply   *vaultpb.SignOffReply // without versions if nothing was signed off
	covered []*vaultpb.VersionDependants
	detail  string
}

// skipped lists for programs what the cluster has left out.
func (r keySignOffResult) skipped() (all []keybatch.SkippedVersion) {
	for _, s := range r.reply.GetSkipped() {
		all = append(all, keybatch.SkippedVersion{Version: s.GetVersion(), Cause: s.GetCause()})
	}
	return all
}

// clusterSkips asks which versions the cluster would leave out of a range, if any is in doubt. The list of dependants cannot tell,
// because it lacks the writes and rewraps that nodes have yet to report. The result is nil if nothing is known to be skipped.
func (j job) clusterSkips(
	ctx context.Context, c *client.Client, k chosenKey, old []*vaultpb.VersionDependants,
) (*vaultpb.SignOffReply, error) {
	doubtful := func(v *vaultpb.VersionDependants) bool {
		return j.contradiction(v) != "" || v.GetFinish().GetKeptFor() != "" || v.GetUnmovedWriteAt() != nil
	}
	if !slices.ContainsFunc(old, doubtful) {
		return nil, nil
	}
	reply, err := c.SignOff(ctx, &vaultpb.SignOffRequest{Name: k.Name, Below: k.Below, DryRun: true})
	if keybatch.StopsAll(err) {
		return nil, err
	}
	// The job's own check then applies to every version, and the sign-off reports a refusal.
	if err != nil {
		return nil, nil
	}
	return reply, nil
}

// signOffKey signs off the versions below the chosen one. The cluster skips those that it knows to be needed. A range cannot leave
// out any other version, so it stops at the first of those that contradicts the statement.
func (j job) signOffKey(ctx context.Context, c *client.Client, k chosenKey, dry bool) (keySignOffResult, error) {
	answer := advice.ListDependants(ctx, c, &vaultpb.ListDependantsRequest{Name: k.Name})
	if answer.Err != nil {
		return keySignOffResult{}, answer.Err
	}
	old := versionsWhere(answer.Items, func(v *vaultpb.VersionDependants) bool { return v.GetVersion() < k.Below })
	preview, err := j.clusterSkips(ctx, c, k, old)
	if err != nil {
		return keySignOffResult{}, err
	}
	req := &vaultpb.SignOffRequest{Name: k.Name, Below: k.Below, Reason: j.Reason, DryRun: dry}
	out := keySignOffResult{reply: &vaultpb.SignOffReply{}}
	var stopped string
	for _, v := range old {
		same := func(s *vaultpb.SkippedVersion) bool { return s.GetVersion() == v.GetVersion() }
		if i := slices.IndexFunc(preview.GetSkipped(), same); i >= 0 {
			out.reply.Skipped = append(out.reply.Skipped, preview.GetSkipped()[i])
			continue
		}
		if why := j.contradiction(v); why != "" {
			stopped = fmt.Sprintf("stopped at version %d (%s); check it, and use conclave key sign-off", v.GetVersion(), why)
			req.Below = v.GetVersion()
			break
		}
		out.covered = append(out.covered, v)
	}
	clauses := advice.Skips(out.reply)
	if len(out.covered) > 0 { // an empty sign-off would still open a request for approval
		if out.reply, err = c.SignOff(ctx, req); err != nil {
			return keySignOffResult{}, err
		}
		clauses = signOffOutcome(req, out.reply)
		if len(out.reply.GetNeeds()) > 0 {
			clauses[0] += ", after approval"
		}
	}
	out.covered = versionsWhere(out.covered, func(v *vaultpb.VersionDependants) bool {
		return slices.Contains(out.reply.GetVersions(), v.GetVersion())
	})
	if skipped := out.reply.GetSkipped(); len(skipped) > 0 {
		clauses = append(clauses, advice.AfterSkip(k.Name, skipped[0]))
	}
	if stopped != "" {
		clauses = append(clauses, stopped)
	}
	out.detail = cmp.Or(strings.Join(clauses, "; "), "it has no version to sign off")
	return out, nil
}

// planSignOffs tries each key, and names the callers for whom the job speaks. It returns the keys that need approval.
func (j job) planSignOffs(ctx context.Context, b *batch, c *client.Client, plan []keyResult) (plannedActions, error) {
	results := make([]keySignOffResult, len(plan))
	err := b.Each(ctx, len(plan), func(i int) (err error) {
		if plan[i].Result == resultWouldSkip {
			return nil
		}
		results[i], err = j.signOffKey(ctx, c, j.Keys[i], true)
		plan[i].Detail = results[i].detail
		plan[i].Skipped = results[i].skipped()
		switch {
		case keybatch.StopsAll(err):
			return err
		case err != nil:
			plan[i].Result = "would fail"
			plan[i].Detail = cli.OneLine(err.Error())
		case len(results[i].covered) == 0:
			plan[i].Result = resultWouldSkip
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var covered []*vaultpb.VersionDependants
	needingApproval := plannedActions{}
	for i, r := range results {
		covered = append(covered, r.covered...)
		if len(r.reply.GetNeeds()) > 0 {
			needingApproval[plan[i].Name] = []fsm.Action{fsm.ActionSignOff}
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
	return needingApproval, nil
}

func (j job) signOff(ctx context.Context, c *client.Client, k chosenKey, o *keyResult) (result, detail string, err error) {
	out, err := j.signOffKey(ctx, c, k, false)
	o.Skipped = out.skipped()
	if len(out.covered) == 0 {
		return resultSkipped, out.detail, err
	}
	return resultDone, out.detail, keybatch.AwaitForce(ctx, c, out.reply.GetKey())
}
