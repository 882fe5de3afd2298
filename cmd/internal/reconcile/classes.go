package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func (p *Plan) planClasses(ctx context.Context) error {
	for _, want := range p.want.classes {
		have, err := p.classNamed(want.GetName())
		if err != nil {
			return err
		}
		if len(differences(classForm, have, want)) == 0 {
			continue
		}
		needs, err := p.needsOf(approversOf(want.GetApprovals()...), want.GetDecryptWithoutQuorumFor()...)
		if p.classes[want.GetName()] = want; err != nil {
			return fmt.Errorf("class %s: %w", want.GetName(), err)
		}
		for _, warning := range advice.ShortLifetimes(want) {
			p.Say("%s", warning)
		}
		switch {
		case have == nil:
			c := p.add(ofClass, want.GetName(), create, neutral, func(ctx context.Context) error {
				_, err := p.client.CreateClass(ctx, &vaultpb.CreateClassRequest{Class: want})
				return err
			}).compare(classForm, have, want).need(needs...).provide(subject(ofClass, want.GetName()))
			if want.GetAutoDestroy().AsDuration() != 0 && p.destroyNeedsApproval(want.GetName()) {
				c.note("approval", "the class destroys versions, so creating it needs the approvals to destroy")
			}
		case have.GetBuiltIn():
			return invalid(ofClass, want.GetName(), errors.New("it is built in and cannot be changed: give your own class another name"))
		default:
			if err := p.updateClass(ctx, have, want, needs); err != nil {
				return err
			}
		}
	}
	return nil
}

// updateClass raises controls in a command of its own, so that they do not wait for the approval of those that are lowered.
func (p *Plan) updateClass(ctx context.Context, have, want *vaultpb.Class, needs []string) error {
	name := want.GetName()
	check, err := p.client.CheckClass(ctx, &vaultpb.CheckClassRequest{Class: want})
	if err := p.has.tolerate(err, "what the change of class "+name+" does to its keys"); err != nil {
		return err
	}
	if breaks := check.GetBreaks(); len(breaks) > 0 {
		why := fmt.Sprintf("class %s: key %s conflicts with the change: %s", name, breaks[0].GetKey(), breaks[0].GetWhy())
		return kind.New(kind.Conflict, why, nil)
	}
	lowered := fsm.Lowered(api.ClassOf(want), api.ClassOf(have))
	if len(lowered) > 0 && len(slices.DeleteFunc(slices.Clone(lowered), fsm.ReasonSufficesToLower)) == 0 && p.Reason == "" && !p.DryRun {
		return invalid(ofClass, name, fmt.Errorf("lowering %s needs --reason", strings.Join(lowered, ", ")))
	}
	p.Host.WarnOfClass(ctx, name, fsm.Raised(api.ClassOf(want), api.ClassOf(have)))
	for _, risk := range advice.AddressRisksOfUpdate(ctx, p.client, want) {
		p.Say("warning: %s", risk)
	}
	stages := []*vaultpb.Class{have, want}
	if raised := withControls(want, have, lowered); len(lowered) > 0 && fsm.ValidClass(api.ClassOf(raised)) == nil {
		stages = []*vaultpb.Class{have, raised, want}
	}
	revision, follows := have.GetRevision(), check.GetFollows()
	for i, to := range stages[1:] {
		from := stages[i]
		if len(differences(classForm, from, to)) == 0 {
			continue
		}
		is, was := api.ClassOf(to), api.ClassOf(from)
		lower := fsm.Lowered(is, was)
		write := p.sends(func(ctx context.Context, reason string) error {
			reply, err := p.client.UpdateClass(ctx, &vaultpb.UpdateClassRequest{Class: to, Revision: revision, Reason: reason})
			if err == nil {
				revision = reply.GetClass().GetRevision()
			}
			return err
		})
		c := p.add(ofClass, name, update, effectOf(len(fsm.Lowered(was, is)) > 0, len(lower) > 0), write).
			compare(classForm, from, to).need(needs...).provide(subject(ofClass, name))
		for j, d := range c.Changes {
			c.Changes[j].Widens = slices.Contains(lower, d.Field)
			// Only the line is marked, so that a pipeline needs no flag that it did not need before.
			c.Changes[j].Rights = d.Rights || slices.Contains(advice.ShortenedLifetimes(from, to), d.Field)
		}
		for _, effect := range follows {
			c.note("at once", effect.GetKey()+": "+effect.GetWhy()).Changes[len(c.Changes)-1].Widens = false
		}
		follows = nil
		if len(lower) > 0 {
			c.need(subject(ofClass, name))
		}
		c.provide(subjects(ofApprovers, approversOf(from.GetApprovals()...))...)
	}
	return nil
}

// withControls returns a class with some controls of another. A control has the name of its field.
func withControls(class, other *vaultpb.Class, controls []string) *vaultpb.Class {
	class = proto.CloneOf(class)
	into, from := class.ProtoReflect(), other.ProtoReflect()
	if slices.Contains(controls, "lease") {
		controls = append(slices.Clip(controls), "lease_duration")
	}
	for _, name := range controls {
		f := classForm.of.Fields().ByName(protoreflect.Name(name))
		if into.Clear(f); from.Has(f) {
			into.Set(f, from.Get(f))
		}
	}
	return class
}

func (p *Plan) pruneClasses(context.Context) error {
	if p.want.classes == nil {
		return nil
	}
	all, err := p.has.classes()
	for _, have := range all {
		if name := have.GetName(); !have.GetBuiltIn() && named(p.want.classes, name) == nil {
			// The cluster deletes only a class without keys. Its name can then be given to one that demands less of people.
			guards := len(have.GetApprovals()) > 0 || have.GetMfa()
			p.extra(ofClass, name, "class", name, effectOf(false, guards), func(ctx context.Context) error {
				return errOf(p.client.DeleteClass(ctx, &vaultpb.DeleteClassRequest{Name: name}))
			}).need(ofKeys).provide(subjects(ofApprovers, approversOf(have.GetApprovals()...))...)
		}
	}
	return err
}
