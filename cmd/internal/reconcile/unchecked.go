package reconcile

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// Omission is a part of the policy that a file does not describe, and that is therefore never drift.
type Omission struct {
	What string `json:"what"`
	// Open has what the cluster has there that gives access.
	Open    []string `json:"open"`
	Unknown string   `json:"unknown,omitempty"` // why Open may be incomplete
}

func (o Omission) String() string {
	text := "not compared: " + o.What
	if len(o.Open) > 0 {
		text += "; left open: " + someOf(o.Open)
	}
	if o.Unknown != "" {
		text += "; cannot tell what is left open: " + o.Unknown
	}
	return text
}

// omission describes the items that one of the cluster's lists has.
func omission[T any](what string, list func() ([]T, error), open func(T) []string) Omission {
	o := Omission{What: what, Open: []string{}}
	all, err := list()
	if err != nil {
		o.Unknown = document.OneLine(err.Error())
	}
	for _, one := range all {
		o.Open = append(o.Open, open(one)...)
	}
	return o
}

func when(is bool, text string) []string {
	if is {
		return []string{text}
	}
	return nil
}

// Omissions lists what the plan has not compared. A part that cannot be read is reported as unknown, and is no error.
func (p *Plan) Omissions() []Omission {
	all := slices.Concat(p.want.folders.omissions(), p.omittedSections(), p.omittedOfKeys())
	for _, l := range p.want.lists {
		if l.Addresses == nil {
			all = append(all, Omission{What: "the addresses of list " + l.Name, Open: []string{}})
		}
	}
	if !every(p.want.folders.roots(), p.has.seesAll) {
		all = append(all, Omission{What: "keys and rules that you may not read", Open: []string{}, Unknown: "ask an auditor to check"})
	}
	return append(all, Omission{What: "credentials, which no file has; an administrator needs no grant", Open: []string{}})
}

func (p *Plan) omittedSections() (all []Omission) {
	want := p.want
	wide := want.folders.clusterWide()
	if want.grants == nil {
		all = append(all, omission("grants", p.governs.rules, func(g *vaultpb.Grant) []string {
			return when(!g.GetDeny(), "grant "+ruleText(g))
		}))
	}
	if wide && want.groups == nil {
		all = append(all, omission("groups", p.has.groups, func(g groupSpec) []string {
			return when(len(g.Members) > 0, "@"+g.Name+" ("+strings.Join(g.Members, ", ")+")")
		}))
	}
	for _, name := range slices.Concat(when(wide && want.providers == nil, "providers"), when(wide && want.external == nil, "external_cas")) {
		all = append(all, omission(name, p.has.authorities, func(a *vaultpb.ForeignAuthority) []string {
			section, of := sectionOf(a)
			return when(section == name, subject(of, a.GetName()))
		}))
	}
	if want.templates == nil {
		all = append(all, omission("templates", p.governs.issuers, func(ca *vaultpb.Issuer) (open []string) {
			for _, t := range ca.GetTemplates() {
				open = append(open, subject(ofTemplate, templateName(ca.GetName(), t)))
			}
			return open
		}))
	}
	if want.lists == nil {
		all = append(all, omission("address_lists", p.governs.lists, func(l *vaultpb.AddressList) []string {
			return when(l.GetKind() != wallet.DenyList, subject(ofList, l.GetName()))
		}))
	}
	described := grouped(want.wallets, (*vaultpb.SetWalletRulesRequest).GetName)
	if o := omission("wallets", p.governs.wallets, func(w *vaultpb.Wallet) []string {
		return when(described[w.GetName()] == nil, "the rules of "+w.GetName())
	}); len(o.Open) > 0 || o.Unknown != "" {
		all = append(all, o)
	}
	for _, name := range slices.Concat(
		when(want.denies == nil, "denies"), when(wide && want.approvals == nil, "approvals"), when(wide && want.classes == nil, "classes"),
	) {
		all = append(all, Omission{What: name, Open: []string{}})
	}
	return all
}

// omittedOfKeys has the keys that the file lacks, and the omitted fields that decide who reaches a key.
func (p *Plan) omittedOfKeys() (all []Omission) {
	keys, err := p.has.keys()
	if err != nil {
		return []Omission{{What: "keys that the file omits", Open: []string{}, Unknown: document.OneLine(err.Error())}}
	}
	rulesOn, _ := p.has.rulesOn() // omittedSections reports the error, or the plan has failed
	described := grouped(p.want.keys, func(s Spec) string { return s.Name })
	lacking, open := map[string][]string{}, map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if !p.want.folders.Governs(name) {
			continue
		}
		k, spec := keys[name], Spec{}
		if specs := described[name]; specs != nil {
			spec = specs[0]
		}
		note := func(field string, omitted, opens bool, how string) {
			what := "the field " + field + " of "
			if spec.Name == "" {
				what = "keys that the file omits: "
			}
			if omitted {
				lacking[what], open[what] = append(lacking[what], name), append(open[what], when(opens, name+" "+how)...)
			}
		}
		granted := !every(rulesOn[fsm.ScopeOfClass(k.class)], (*vaultpb.Grant).GetDeny)
		note("users", spec.Users == nil, len(k.users) > 0, "to its users ("+strings.Join(k.users, ", ")+")")
		note("class", spec.Class == nil, granted, "to the grants on class:"+k.class)
		note("exportable", spec.Exportable == nil, k.exportable, "to export")
	}
	for _, what := range slices.Sorted(maps.Keys(lacking)) {
		all = append(all, Omission{What: what + someOf(slices.Compact(lacking[what])), Open: append([]string{}, open[what]...)})
	}
	return all
}
