package incident

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// dismissal follows serial numbers and not names, because an administrator can issue a certificate in any name.
type dismissal struct {
	Analyst
	role, name string          // of the person whose credentials are all meant; empty: one certificate is
	reached    map[string]bool // the serial numbers of those credentials, and of all that descend from them
	found      *vaultpb.AnalyseDismissalReply
}

// Dismissal lists what was made with somebody's certificates and is still valid. The request has the name and the serial number as
// listings spell them. If a listing fails, Dismissal returns the error and what it has found until then.
// The error is of kind NotFound if the cluster records no such credential.
func (a Analyst) Dismissal(ctx context.Context, req *vaultpb.AnalyseDismissalRequest) (*vaultpb.AnalyseDismissalReply, error) {
	d := dismissal{Analyst: a, reached: map[string]bool{}, found: &vaultpb.AnalyseDismissalReply{}}
	if req.GetSerial() == "" {
		d.role, d.name = req.GetRole(), req.GetName()
	}
	all, err := a.Certificates(ctx)
	if err != nil {
		return d.found, err
	}
	d.noteCertificates(all, d.follow(all, req.GetSerial()))
	for _, note := range []func(context.Context) error{d.noteTokens, d.noteAuthorities, d.noteGrants, d.noteNodes} {
		if err := note(ctx); err != nil {
			return d.found, err
		}
	}
	if len(d.reached) == 0 {
		meant := cmp.Or(req.GetSerial(), req.GetRole()+"/"+req.GetName())
		return d.found, kind.New(kind.NotFound, fmt.Sprintf("the cluster records no certificate or token of %.200q", meant), nil)
	}
	return d.found, nil
}

func (d dismissal) note(what, description string, ids ...string) {
	d.found.Items = append(d.found.Items, &vaultpb.Remnant{Kind: what, Ids: ids, Description: description})
}

func (d dismissal) valid(c *vaultpb.Certificate) bool {
	return !c.GetRevoked() && c.GetNotAfter().AsTime().After(d.now)
}

// follow returns the valid certificates that descend from the dismissed ones. It also goes through valid ones, because anyone who
// issues a certificate makes its private key and may have kept it.
func (d dismissal) follow(all []*vaultpb.Certificate, serial string) (valid []*vaultpb.Certificate) {
	var queue []string
	issuedWith := map[string][]*vaultpb.Certificate{}
	for _, c := range all {
		if c.GetSerial() == serial || d.name != "" && c.GetRole() == d.role && c.GetName() == d.name {
			queue, d.reached[c.GetSerial()] = append(queue, c.GetSerial()), true
		} else {
			issuedWith[c.GetIssuedWith()] = append(issuedWith[c.GetIssuedWith()], c)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, c := range issuedWith[queue[0]] {
			queue, d.reached[c.GetSerial()] = append(queue, c.GetSerial()), true
			if d.valid(c) {
				valid = append(valid, c)
			}
		}
	}
	return valid
}

func holderOf(c *vaultpb.Certificate) string { return c.GetRole() + " " + c.GetName() }

// lineages returns, by holder, the first certificates of the chains of renewals that have a valid certificate.
func (d dismissal) lineages(all []*vaultpb.Certificate) map[string]map[string]bool {
	bySerial, lineages := map[string]*vaultpb.Certificate{}, map[string]map[string]bool{}
	for _, c := range all {
		bySerial[c.GetSerial()], lineages[holderOf(c)] = c, map[string]bool{}
	}
	for _, c := range all {
		if !d.valid(c) {
			continue
		}
		for range all { // bounds the walk, whatever a node answers
			before := bySerial[c.GetIssuedWith()]
			if before == nil || holderOf(before) != holderOf(c) {
				break
			}
			c = before
		}
		lineages[holderOf(c)][c.GetSerial()] = true
	}
	return lineages
}

// noteCertificates names users together, because an administrator may have made hundreds. A certificate is suspect if its holder has
// another one that is not related to it by renewals.
func (d dismissal) noteCertificates(all, valid []*vaultpb.Certificate) {
	var users, serials []string
	lineages := d.lineages(all)
	for _, c := range valid {
		line := holderOf(c) + ", certificate " + c.GetSerial()
		switch {
		case len(lineages[holderOf(c)]) > 1:
			d.note("certificate", line+", a second one beside that of "+c.GetName(), c.GetSerial())
		case c.GetRole() == string(fsm.RoleUser) && d.name != "":
			users, serials = append(users, c.GetName()), append(serials, c.GetSerial())
		default:
			d.note("certificate", line, c.GetSerial())
		}
	}
	var namesakes []string
	held := map[string][]string{}
	for _, c := range all {
		if d.name != "" && c.GetName() == d.name && c.GetRole() != d.role && d.valid(c) {
			if held[holderOf(c)] == nil {
				namesakes = append(namesakes, holderOf(c))
			}
			held[holderOf(c)] = append(held[holderOf(c)], c.GetSerial())
		}
	}
	for _, holder := range namesakes {
		d.note("namesake", holder+": the same name in another role", held[holder]...)
	}
	if slices.Sort(users); len(users) > 0 {
		d.note("users", "users: "+strings.Join(slices.Compact(users), ", "), serials...)
	}
}

func (d dismissal) noteTokens(ctx context.Context) error {
	all, err := d.Tokens(ctx)
	for _, t := range all {
		if !d.reached[t.GetIssuedWith()] && (t.GetRole() != d.role || t.GetName() != d.name) {
			continue
		}
		d.reached[t.GetId()] = true
		if !t.GetRevoked() && t.GetRenewableUntil().AsTime().After(d.now) {
			d.note("token", fmt.Sprintf("a token of %s %s (%s)", t.GetRole(), t.GetName(),
				suggest.Command("conclave token revoke %s", t.GetId())), t.GetId())
		}
	}
	return err
}

func (d dismissal) noteAuthorities(ctx context.Context) error {
	trusted, err := d.cluster.ListTrusted(ctx, &vaultpb.ListTrustedRequest{})
	for _, a := range trusted.GetItems() {
		if d.reached[a.GetSetWith()] {
			d.note("authority", fmt.Sprintf("the rule of authority %s, and the CAs it trusts (conclave client-cert trusted)", a.GetName()),
				a.GetName())
		}
	}
	return err
}

func (d dismissal) noteGrants(ctx context.Context) error {
	var made []*vaultpb.Grant
	next := func(q *vaultpb.ListGrantsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, d.access.ListGrants, &vaultpb.ListGrantsRequest{PageSize: pageSize}, next) {
		if err != nil {
			return err
		}
		for _, g := range page.GetItems() {
			if !g.GetDeny() && d.reached[g.GetMadeWith()] {
				made = append(made, g)
			}
		}
	}
	slices.SortStableFunc(made, func(a, b *vaultpb.Grant) int {
		return cmp.Or(cmp.Compare(a.GetPath(), b.GetPath()), cmp.Compare(a.GetWho(), b.GetWho()))
	})
	for _, g := range made {
		d.note("grant", fmt.Sprintf("a grant for %s on %s (%s)", g.GetWho(), g.GetPath(),
			suggest.Command("conclave grant remove %s", g.GetId())), g.GetId())
	}
	return nil
}

func (d dismissal) noteNodes(ctx context.Context) error {
	nodes, err := d.cluster.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	for _, n := range nodes.GetItems() {
		if d.reached[n.GetInvitedWith()] && !n.GetInRoster() {
			d.note("node", fmt.Sprintf("node %s, which joined and reads the log (%s)", n.GetId(),
				suggest.Command("conclave node remove %s", n.GetId())), n.GetId())
		}
	}
	d.found.Index = nodes.GetIndex()
	return err
}
