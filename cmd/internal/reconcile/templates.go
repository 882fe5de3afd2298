package reconcile

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func (p *Plan) planTemplates(ctx context.Context) error {
	if p.want.templates == nil {
		return nil
	}
	issuers, err := p.governs.issuers()
	if err != nil {
		return err
	}
	described := names{}
	for _, want := range p.want.templates {
		described[templateName(want.GetName(), want.GetTemplate())] = true
		if err := p.setTemplate(ctx, named(issuers, want.GetName()), want); err != nil {
			return err
		}
	}
	for _, ca := range issuers {
		for _, t := range ca.GetTemplates() {
			if name := templateName(ca.GetName(), t); !described[name] {
				p.extra(ofTemplate, name, "template", t.GetName(), restricts, func(ctx context.Context) error {
					return errOf(p.client.DeleteTemplate(ctx, &vaultpb.DeleteTemplateRequest{Name: ca.GetName(), Template: t.GetName()}))
				}).removesAccess("").issuer = ca.GetName()
			}
		}
	}
	return nil
}

// setTemplate treats any change as one that may widen, because the cluster cannot compare two templates either.
func (p *Plan) setTemplate(ctx context.Context, ca *vaultpb.Issuer, given *vaultpb.SetTemplateRequest) error {
	key, name := given.GetName(), templateName(given.GetName(), given.GetTemplate())
	issues, className := "", ""
	if i := slices.IndexFunc(p.want.keys, func(k Spec) bool { return k.Name == key }); i >= 0 {
		issues, className = p.want.keys[i].Issuer()
	}
	var needs []string
	if ca != nil {
		reply, err := p.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: key})
		if err != nil {
			return err
		}
		if className = cmp.Or(className, reply.GetKey().GetClass()); className != reply.GetKey().GetClass() {
			needs = []string{ofKeys}
		}
		issues = ca.GetIssues()
	} else if issues == "" {
		return invalid(ofTemplate, name, errors.New("neither the cluster nor the file has a CA of that name"))
	} else {
		needs = []string{ofKeys, subject(ofKey, key)}
	}
	class, err := p.classNamed(cmp.Or(className, fsm.ClassStandard))
	if err != nil {
		return err
	}
	want := &vaultpb.SetTemplateRequest{Name: key}
	if want.Template, err = api.NormalTemplate(given.GetTemplate(), issues, class); err != nil {
		return invalid(ofTemplate, name, err)
	}
	have, action, e := &vaultpb.SetTemplateRequest{}, create, widens
	if t := named(ca.GetTemplates(), want.GetTemplate().GetName()); t != nil {
		have, action, e = &vaultpb.SetTemplateRequest{Name: key, Template: t}, update, mixed
	}
	if len(differences(templateForm, have, want)) > 0 {
		c := p.add(ofTemplate, name, action, e, func(ctx context.Context) error { return errOf(p.client.SetTemplate(ctx, want)) }).
			compare(templateForm, have, want).need(needs...).need(subject(ofClass, class.GetName()))
		if was, is := have.GetTemplate(), want.GetTemplate(); was == nil || !templateWithin(is, was) {
			c.extends = extension{ca: key, mayRestrict: was != nil && !templateWithin(was, is)}
		}
	}
	return nil
}

// templateWithin reports whether a template evidently allows no more than another. It does not interpret the patterns of names.
func templateWithin(narrow, wide *vaultpb.Template) bool {
	rest := func(t *vaultpb.Template) *vaultpb.Template {
		t = proto.CloneOf(t)
		t.Names, t.Usages, t.Wildcards, t.Life, t.MaxLife, t.Revision = nil, nil, false, nil, nil, 0
		return t
	}
	return subset(narrow.GetNames(), wide.GetNames()) && subset(narrow.GetUsages(), wide.GetUsages()) &&
		(wide.GetWildcards() || !narrow.GetWildcards()) && narrow.GetMaxLife().AsDuration() <= wide.GetMaxLife().AsDuration() &&
		proto.Equal(rest(narrow), rest(wide))
}
