package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func (j job) oldVersions(name string) *vaultpb.ListDependantsRequest {
	q := &vaultpb.ListDependantsRequest{Name: name, Old: true}
	if j.IdleFor != 0 {
		q.IdleFor = durationpb.New(j.IdleFor)
	}
	return q
}

// loggedReason adds the checks that the job waives, because only the client makes them.
func (j job) loggedReason() string {
	var waived []string
	if j.Unfinished {
		waived = append(waived, "--include-unfinished")
	}
	if j.AcceptGaps {
		waived = append(waived, "--accept-gaps")
	}
	if len(waived) == 0 {
		return j.Reason
	}
	return j.Reason + " (" + strings.Join(waived, " ") + ")"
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

// idle returns those of a key's old versions that the job retires, and says why the others stay.
func (j job) idle(
	old []*vaultpb.VersionDependants, decide func(*vaultpb.VersionDependants) stay,
) (idle []*vaultpb.VersionDependants, staying []string) {
	for _, v := range old {
		if len(j.retirement(v)) == 0 {
			continue
		}
		if why := decide(v).detail; why != "" {
			staying = append(staying, fmt.Sprintf("version %d stays (%s)", v.GetVersion(), why))
		} else {
			idle = append(idle, v)
		}
	}
	const maxStaying = 10 // keeps a line of the results file short
	if more := len(staying) - maxStaying; more > 0 {
		staying = append(staying[:len(staying)-more], fmt.Sprintf("%d more stay (conclave key dependants --old)", more))
	}
	return idle, staying
}

// heldVersions says that the job leaves a key's held destructions to an officer. The list of old versions does not have them.
func heldVersions(k *vaultpb.Key) []string {
	var held []uint32
	for _, v := range k.GetVersions() {
		if v.GetDestructionHeldFor() != "" {
			held = append(held, v.GetVersion())
		}
	}
	if len(held) == 0 {
		return nil
	}
	return []string{"the destruction of " + advice.VersionRanges(held) + " is held for an officer"}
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

// planRetirement chooses the versions. plan has one line for each key of the job, held has each key's heldVersions, and
// withAddresses has the keys that may hold funds.
func (j job) planRetirement(
	ctx context.Context, c *client.Client, filter *vaultpb.ListKeysRequest, plan []keyResult, classOf map[string]string,
	held map[string][]string, withAddresses map[string]*vaultpb.Key,
) (retirementPlan, error) {
	p := retirementPlan{keys: len(j.Keys), outcomes: map[string]string{}, stays: map[*vaultpb.VersionDependants]stay{}}
	listed, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	if err != nil {
		return p, err
	}
	classes := map[string]*vaultpb.Class{}
	for _, class := range listed.GetItems() {
		classes[class.GetName()] = class
	}
	answer := advice.ListDependants(ctx, c, selecting(j.oldVersions(""), filter))
	if answer.Err != nil {
		return p, answer.Err
	}
	p.old = answer.Items
	old := map[string][]*vaultpb.VersionDependants{}
	for _, v := range answer.Items {
		old[v.GetKey()] = append(old[v.GetKey()], v)
	}
	for i, k := range j.Keys {
		class := classes[classOf[k.Name]]
		p.outcomes[k.Name] = "would be deactivated"
		if j.Destroy {
			p.outcomes[k.Name] = "would be destroyed after " + plain.Duration(class.GetMinDestroyWait().AsDuration())
		}
		idle, staying := j.idle(old[k.Name], func(v *vaultpb.VersionDependants) stay {
			s := j.stays(v, withAddresses[k.Name], class, time.Now())
			if s.detail != "" {
				p.stays[v] = s
			}
			return s
		})
		plan[i].Detail = retirementDetail(idle, p.outcomes[k.Name], append(staying, held[k.Name]...))
		if len(idle) == 0 {
			plan[i].Result = resultWouldSkip
		}
		for _, v := range idle {
			j.Keys[i].Versions = append(j.Keys[i].Versions, v.GetVersion())
		}
		p.retired = append(p.retired, idle...)
	}
	return p, nil
}

// retire asks again, because a job may be continued long after its plan was confirmed.
func (j job) retire(ctx context.Context, c *client.Client, chosen chosenKey, k *vaultpb.Key) (result, detail string, err error) {
	answer := advice.ListDependants(ctx, c, j.oldVersions(chosen.Name))
	if answer.Err != nil {
		return "", "", answer.Err
	}
	var class *vaultpb.Class
	if j.Destroy && slices.ContainsFunc(answer.Items, (*vaultpb.VersionDependants).GetNeedsOverride) {
		reply, err := c.GetClass(ctx, &vaultpb.GetClassRequest{Name: k.GetClass()})
		if err != nil {
			return "", "", err
		}
		class = reply.GetClass()
	}
	idle, staying := j.idle(answer.Items, func(v *vaultpb.VersionDependants) stay {
		s := j.stays(v, k, class, time.Now())
		switch {
		case s.detail != "" || slices.Contains(chosen.Versions, v.GetVersion()):
			return s
		case j.Finished:
			return stay{detail: "it could not be retired when the job began"}
		}
		return stay{detail: "it was not idle when the job began"}
	})
	staying = append(staying, heldVersions(k)...)
	if len(idle) == 0 {
		return resultSkipped, retirementDetail(nil, "", staying), keybatch.AwaitForce(ctx, c, k)
	}
	for _, v := range idle {
		for _, action := range j.retirement(v) {
			req := &vaultpb.ChangeKeyRequest{
				Name: chosen.Name, Version: v.GetVersion(), Action: action, Reason: j.loggedReason(),
				// Without --finished, the statement may still be what exempted the version from a check.
				IfFinished: j.Finished || (v.GetFinish().GetFinished() && !j.Unfinished),
				UnlessKept: true, // no person has named this version, and evidence may have come since the list was read
			}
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
