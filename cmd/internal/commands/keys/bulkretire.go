package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func (j job) oldVersions(name string) *vaultpb.ListDependantsRequest {
	return &vaultpb.ListDependantsRequest{Name: name, Old: true, IdleFor: durationpb.New(j.IdleFor)}
}

// retirement lists the changes that a version in this state still needs.
func (j job) retirement(v *vaultpb.VersionDependants) (all []vaultpb.KeyAction) {
	if fsm.StateNamed(v.GetState()).Accepts(fsm.ActionDeactivate) {
		all = append(all, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	}
	if j.Destroy {
		all = append(all, vaultpb.KeyAction_KEY_ACTION_DESTROY)
	}
	return all
}

// unfinished says why the job leaves a version that it would otherwise retire as idle, or returns "".
func (j job) unfinished(v *vaultpb.VersionDependants) string {
	if j.Unfinished || len(j.retirement(v)) == 0 || len(v.GetObstacles()) > 0 {
		return ""
	}
	return advice.Unfinished(v, j.Destroy)
}

// idle returns those of a key's old versions that the job retires, and says why the others stay.
func (j job) idle(old []*vaultpb.VersionDependants, confirmed func(uint32) bool) (idle []*vaultpb.VersionDependants, staying []string) {
	for _, v := range old {
		switch {
		case len(j.retirement(v)) == 0:
		case len(v.GetObstacles()) > 0:
			staying = append(staying, fmt.Sprintf("version %d stays (%s)", v.GetVersion(), advice.Verdict(v, time.Now().Add(-j.IdleFor))))
		case j.Destroy && v.GetNeedsOverride():
			staying = append(staying, fmt.Sprintf("version %d stays (its class protects it as in use)", v.GetVersion()))
		case j.unfinished(v) != "":
			staying = append(staying, fmt.Sprintf("version %d stays (%s)", v.GetVersion(), j.unfinished(v)))
		case !confirmed(v.GetVersion()):
			staying = append(staying, fmt.Sprintf("version %d stays (it was not idle when the job began)", v.GetVersion()))
		default:
			idle = append(idle, v)
		}
	}
	const maxStaying = 10 // keeps a line of the results file short
	if more := len(staying) - maxStaying; more > 0 {
		staying = append(staying[:len(staying)-more], fmt.Sprintf("%d more stay (conclave key dependants --old)", more))
	}
	return idle, staying
}

// retirementDetail says what becomes of the idle versions, and then why the others stay.
func retirementDetail(idle []*vaultpb.VersionDependants, outcome string, staying []string) string {
	var names []string
	for _, v := range idle {
		names = append(names, fmt.Sprintf("version %d", v.GetVersion()))
	}
	if len(names) > 0 {
		staying = slices.Insert(staying, 0, strings.Join(names, ", ")+" "+outcome)
	}
	return cmp.Or(strings.Join(staying, "; "), "it has no old version to retire")
}

// planRetirement chooses the versions, and names those who used them before the idle time. plan has one line for each key of the job.
func (j job) planRetirement(
	ctx context.Context, e *cli.Env, c *client.Client, filter *vaultpb.ListKeysRequest, plan []keyResult, classOf map[string]string,
) error {
	classes, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	if err != nil {
		return err
	}
	outcomes := map[string]string{}
	for _, class := range classes.GetItems() {
		if outcomes[class.GetName()] = "would be deactivated"; j.Destroy {
			outcomes[class.GetName()] = "would be destroyed after " + plain.Duration(class.GetMinDestroyWait().AsDuration())
		}
	}
	answer := advice.ListDependants(ctx, c, selecting(j.oldVersions(""), filter))
	if answer.Err != nil {
		return answer.Err
	}
	old := map[string][]*vaultpb.VersionDependants{}
	for _, v := range answer.Items {
		old[v.GetKey()] = append(old[v.GetKey()], v)
	}
	var retired advice.Dependants
	for i, k := range j.Keys {
		idle, staying := j.idle(old[k.Name], func(uint32) bool { return true })
		if plan[i].Detail = retirementDetail(idle, outcomes[classOf[k.Name]], staying); len(idle) == 0 {
			plan[i].Result = resultWouldSkip
		}
		for _, v := range idle {
			j.Keys[i].Versions, retired.Items = append(j.Keys[i].Versions, v.GetVersion()), append(retired.Items, v)
		}
	}
	impact.Say(e, retired)
	j.warnOfRemainders(e, answer.Items, retired.Items)
	return nil
}

// warnOfRemainders names the unfinished versions among the old ones, whether the job skips or retires them.
func (j job) warnOfRemainders(e *cli.Env, old, retired []*vaultpb.VersionDependants) {
	var forced []*vaultpb.VersionDependants
	for _, v := range retired {
		if advice.Unfinished(v, j.Destroy) != "" {
			forced = append(forced, v)
		}
		if r := v.GetRemainder(); j.Destroy && r.GetRewraps() > r.GetWrites() {
			e.Say("warning: version %d of %s has more rewraps than writes, so the counts cannot show whether data remains",
				v.GetVersion(), v.GetKey())
		}
	}
	if len(forced) > 0 {
		warnOfUnfinished(e, "--include-unfinished selects versions that these callers may still need", forced)
	}
	kept := slices.DeleteFunc(slices.Clone(old), func(v *vaultpb.VersionDependants) bool { return j.unfinished(v) == "" })
	if len(kept) == 0 {
		return
	}
	warnOfUnfinished(e, "skipping "+plain.Count(len(kept), "idle version")+" that these callers may still need", kept)
	next := "have them rewrap their data, or sign with the new version"
	if kept[0].GetRemainder() == nil {
		next = "upgrade the nodes, and run this command again"
	}
	e.Say("%s; if the callers confirm that they need nothing, add --include-unfinished", next)
}

// retire asks again, because a job may be continued long after its plan was confirmed.
func (j job) retire(ctx context.Context, c *client.Client, chosen chosenKey, k *vaultpb.Key) (result, detail string, err error) {
	answer := advice.ListDependants(ctx, c, j.oldVersions(chosen.Name))
	if answer.Err != nil {
		return "", "", answer.Err
	}
	idle, staying := j.idle(answer.Items, func(v uint32) bool { return slices.Contains(chosen.Versions, v) })
	if len(idle) == 0 {
		return resultSkipped, retirementDetail(nil, "", staying), keybatch.AwaitForce(ctx, c, k)
	}
	for _, v := range idle {
		for _, action := range j.retirement(v) {
			req := &vaultpb.ChangeKeyRequest{Name: chosen.Name, Version: v.GetVersion(), Action: action, Reason: j.Reason}
			reply, err := c.ChangeKey(ctx, req)
			if err != nil {
				return "", "", fmt.Errorf("version %d: %w", v.GetVersion(), err)
			}
			k = reply.GetKey()
		}
	}
	outcome := "deactivated"
	if j.Destroy {
		outcome = "scheduled for destruction"
	}
	for _, v := range k.GetVersions() {
		if v.GetVersion() == idle[0].GetVersion() && v.GetDestroyAt() != nil { // the others follow within moments
			outcome = "will be destroyed on " + plain.Date(v.GetDestroyAt().AsTime())
		}
	}
	return resultDone, retirementDetail(idle, outcome, staying), nil
}
