package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// approversOf lists the groups that rules name.
func approversOf(rules ...*vaultpb.Approval) (groups []string) {
	for _, rule := range rules {
		groups = append(groups, rule.GetGroups()...)
	}
	return groups
}

func ruleFor(all []*vaultpb.Approval, operation string) *vaultpb.Approval {
	if i := slices.IndexFunc(all, func(a *vaultpb.Approval) bool { return a.GetOperation() == operation }); i >= 0 {
		return all[i]
	}
	return nil
}

// approvalEffect compares two rules as those of a class are compared.
func approvalEffect(have, want *vaultpb.Approval) effect {
	is, was := fsm.Class{Approvals: []fsm.Approval{api.ApprovalOf(want)}}, fsm.Class{Approvals: []fsm.Approval{api.ApprovalOf(have)}}
	return effectOf(len(fsm.Lowered(was, is)) > 0, len(fsm.Lowered(is, was)) > 0)
}

func (p *Plan) planApprovals(context.Context) error {
	if p.want.approvals == nil {
		return nil
	}
	all, err := p.has.approvals()
	if err != nil {
		return err
	}
	require := func(rule *vaultpb.Approval) func(context.Context) error {
		return p.sends(func(ctx context.Context, reason string) error {
			return errOf(p.client.RequireApproval(ctx, &vaultpb.RequireApprovalRequest{Rule: rule, Reason: reason}))
		})
	}
	for _, want := range p.want.approvals {
		operation := want.GetOperation()
		have, action := cmp.Or(ruleFor(all, operation), builtIn(operation)), update
		if len(differences(approvalForm, have, want)) == 0 {
			continue
		}
		needs, err := p.needsOf(want.GetGroups())
		if err != nil {
			return fmt.Errorf("approval %s: %w", operation, err)
		}
		e := approvalEffect(have, want)
		if have.GetQuorum() == 0 {
			have, action = nil, create
		}
		p.add(ofApproval, operation, action, e, require(want)).compare(approvalForm, have, want).
			need(needs...).provide(subjects(ofApprovers, have.GetGroups())...)
	}
	for _, have := range all {
		if operation := have.GetOperation(); ruleFor(p.want.approvals, operation) == nil {
			p.extra(ofApproval, operation, "rule", api.ApprovalOf(have).Quota(), widens, require(&vaultpb.Approval{Operation: operation})).
				provide(subjects(ofApprovers, have.GetGroups())...)
		}
	}
	return nil
}

// grantMayNeedApproval is also true if the rules cannot be read.
func (p *Plan) grantMayNeedApproval() bool {
	all, err := p.has.approvals()
	return err != nil || ruleFor(slices.Concat(all, p.want.approvals), fsm.ActionGrant.Deed().Approval) != nil
}

// destroyNeedsApproval reports whether a change that leads to destructions in some classes will wait for approval. The file's own
// rules count, because they are applied first.
func (p *Plan) destroyNeedsApproval(classes ...string) bool {
	rules, _ := p.has.approvals() // the change itself says what a caller could not read
	rules = slices.Concat(rules, p.want.approvals)
	for _, name := range classes {
		rules = append(rules, p.class(name).GetApprovals()...)
	}
	guards := func(a *vaultpb.Approval) bool {
		return a.GetOperation() == fsm.ActionDestroy.Deed().Approval && a.GetQuorum() > 0
	}
	return slices.ContainsFunc(rules, guards)
}
