package keys

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A job opens at most one request for each key, because it leaves a key at its first refusal.

// plannedActions maps the name of each key that a job would change to what it would do there.
type plannedActions map[string][]fsm.Action

// actionsOfJob has the jobs that do the same to every key. A suspension never needs approval, so it is not delayed by the check.
var actionsOfJob = map[string]fsm.Action{
	"rotate": fsm.ActionOf(fsm.RotateKey{}), "resume": fsm.ActionResume, "label": fsm.ActionOf(fsm.UpdateKey{}),
	"set-class": fsm.ActionOf(fsm.SetKeyClass{}),
}

func (j job) plannedActions(plan []keyResult, retired []*vaultpb.VersionDependants) plannedActions {
	all := plannedActions{}
	for _, o := range plan {
		if action := actionsOfJob[j.Action]; action != "" && o.Result != resultWouldSkip {
			all[o.Name] = []fsm.Action{action}
		}
	}
	for _, v := range retired {
		if slices.Contains(j.retirement(v), vaultpb.KeyAction_KEY_ACTION_DEACTIVATE) {
			all[v.GetKey()] = append(all[v.GetKey()], fsm.ActionDeactivate)
		}
		if j.Destroy {
			all[v.GetKey()] = append(all[v.GetKey()], fsm.ActionDestroy)
		}
	}
	return all
}

// needingApproval keeps the keys for which the job would open a request, by the approval rules of the cluster and of their classes.
func (j job) needingApproval(
	ctx context.Context, c *client.Client, planned plannedActions, classOf map[string]string,
) (plannedActions, error) {
	if len(planned) == 0 {
		return nil, nil
	}
	rules, err := c.ListApprovals(ctx, &vaultpb.ListApprovalsRequest{})
	if err != nil {
		return nil, err
	}
	needing, guarded := plannedActions{}, map[string]bool{}
	for name, actions := range planned {
		class := classOf[name]
		if _, known := guarded[class]; !known {
			guarded[class] = j.Action == "set-class" && j.moveNeedsApproval(ctx, c, name, class)
		}
		applies := func(r *vaultpb.ApprovalRule) bool {
			governs := func(a fsm.Action) bool { return a.Deed().Approval == r.GetOperation() }
			return r.GetQuorum() > 0 && (r.GetClass() == "" || r.GetClass() == class) && slices.ContainsFunc(actions, governs)
		}
		if guarded[class] || slices.ContainsFunc(rules.GetItems(), applies) {
			needing[name] = actions
		}
	}
	return needing, nil
}

// moveNeedsApproval reports whether a move out of a class is known to need approval even without a rule for updates.
func (j job) moveNeedsApproval(ctx context.Context, c *client.Client, key, from string) bool {
	check, _ := c.CheckClass(ctx, &vaultpb.CheckClassRequest{Key: key, Class: &vaultpb.Class{Name: j.Class}}) // the move reports an error
	weakens := slices.ContainsFunc(check.GetLowered(), func(control string) bool { return !fsm.ReasonSufficesToLower(control) })
	return weakens || advice.MoveUnderSignOff(ctx, c, j.Class, from) != ""
}

// checkRoomForRequests refuses a job that would run out of requests halfway. A request that an earlier run has opened counts only once.
func (j job) checkRoomForRequests(ctx context.Context, c *client.Client, needing plannedActions, filter *vaultpb.ListKeysRequest) error {
	if len(needing) == 0 {
		return nil
	}
	self, err := c.GetSelf(ctx, &vaultpb.GetSelfRequest{})
	if err != nil {
		return err
	}
	room, opened := fsm.MaxOpenRequests, map[string]bool{}
	next := func(q *vaultpb.ListRequestsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListRequests, &vaultpb.ListRequestsRequest{}, next) {
		if err != nil {
			return err
		}
		for _, r := range page.GetItems() {
			if string(fsm.WhoOf(fsm.Actor(r.GetRequester()))) != self.GetWho() {
				continue
			}
			room--
			command, _ := fsm.DecodeCommand(r.GetCommand()) // one that this program cannot read is not the job's
			if key := string(fsm.KeyOf(command)); slices.Contains(needing[key], fsm.Action(r.GetAction())) {
				opened[key] = true
			}
		}
	}
	needed, room := len(needing)-len(opened), max(room, 0)
	if needed <= room {
		return nil
	}
	why := fmt.Sprintf("this job would open %s for approval, one for each key, and you may open only %d more, so nothing was done",
		plain.Count(needed, "request"), room)
	return kind.New(kind.Limit, why, map[string]string{kind.MetaTry: j.withFewerRequests(filter)})
}

// withFewerRequests names the retirement of a folder, if that can do the job.
func (j job) withFewerRequests(filter *vaultpb.ListKeysRequest) string {
	byFolder := len(filter.GetLabels())+len(filter.GetClasses())+len(filter.GetStates()) == 0
	if !byFolder || (j.Action != "sign-off" && !j.Destroy) {
		return "select fewer keys at a time, or close your other requests (conclave request list)"
	}
	folder, cutOff, algorithms := suggest.Args("FOLDER/"), suggest.Args("TIME"), suggest.Args("")
	if strings.HasSuffix(filter.GetPrefix(), "/") {
		folder = suggest.Args("%s", filter.GetPrefix())
	}
	if !j.ReplacedBefore.IsZero() {
		cutOff = suggest.Args("%s", plain.Stamp(j.ReplacedBefore))
	}
	if len(filter.GetAlgorithms()) > 0 {
		algorithms = suggest.Args("--algorithm %s", suggest.List(filter.GetAlgorithms()...))
	}
	return suggest.Command("conclave bulk sign-off --prefix %s --replaced-before %s --destroy-from DATE %s --dry-run", folder, cutOff,
		algorithms) + "   (destroys a folder's old versions with one request)"
}
