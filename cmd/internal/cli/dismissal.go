package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// dismissal is what was made with certificates that are revoked, by whatever name: an administrator can give himself any, somebody else's too. So it follows serials, not names.
type dismissal struct {
	role, name string // of whom everything was revoked; empty: of one certificate
	all        []*vaultpb.Certificate
	reached    []string // serials of what was revoked, and of all that was issued with those, and with these
	good       []*vaultpb.Certificate
}

// remains says, a line each, what is still good that the holder of revoked certificates made with them.
func remains(ctx context.Context, c *client.Client, revoked *vaultpb.RevokeCertificateRequest) ([]string, error) {
	d := dismissal{}
	if revoked.GetSerial() == "" {
		d.role, d.name = revoked.GetRole(), revoked.GetName()
	}
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: maxPage}, next) {
		if err != nil {
			return nil, err
		}
		d.all = append(d.all, page.GetItems()...)
	}
	for _, r := range d.all {
		if r.GetSerial() == revoked.GetSerial() || d.name != "" && r.GetRole() == d.role && r.GetName() == d.name {
			d.reached = append(d.reached, r.GetSerial())
		}
	}
	d.follow()
	lines := d.holders()
	for page, err := range client.Pages(ctx, c.ListTokens, &vaultpb.ListTokensRequest{PageSize: maxPage}, func(q *vaultpb.ListTokensRequest, token string) { q.PageToken = token }) {
		if err != nil {
			return lines, err
		}
		for _, t := range page.GetItems() {
			if !slices.Contains(d.reached, t.GetIssuedWith()) && (t.GetRole() != d.role || t.GetName() != d.name) {
				continue
			}
			d.reached = append(d.reached, t.GetId())
			if !t.GetRevoked() && t.GetRenewableUntil().AsTime().After(time.Now()) {
				lines = append(lines, fmt.Sprintf("a token of %s %s (conclave token revoke %s)", t.GetRole(), t.GetName(), t.GetId()))
			}
		}
	}
	trusted, err := c.ListTrusted(ctx, &vaultpb.ListTrustedRequest{})
	if err != nil {
		return lines, err
	}
	for _, a := range trusted.GetItems() {
		if slices.Contains(d.reached, a.GetSetWith()) {
			lines = append(lines, fmt.Sprintf("the rule of authority %s, and the CAs it trusts (conclave pki trusted)", a.GetName()))
		}
	}
	grants, err := allGrants(ctx, c, &vaultpb.ListGrantsRequest{PageSize: maxPage})
	if err != nil {
		return lines, err
	}
	for _, g := range grants.GetItems() {
		if !g.GetDeny() && slices.Contains(d.reached, g.GetMadeWith()) {
			lines = append(lines, fmt.Sprintf("a grant for %s on %s (conclave grants remove %s)", g.GetWho(), g.GetPath(), g.GetId()))
		}
	}
	nodes, err := c.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	for _, n := range nodes.GetItems() {
		if slices.Contains(d.reached, n.GetInvitedWith()) && !n.GetInRoster() {
			lines = append(lines, fmt.Sprintf("node %s, which joined and reads the log (conclave node remove %s)", n.GetId(), n.GetId()))
		}
	}
	return lines, err
}

// follow goes from certificate to certificate, also through those that are still good: whoever issues one makes its private key, and may have kept it.
func (d *dismissal) follow() {
	for i := 0; i < len(d.reached); i++ {
		for _, r := range d.all {
			if r.GetIssuedWith() != d.reached[i] || slices.Contains(d.reached, r.GetSerial()) {
				continue
			}
			d.reached = append(d.reached, r.GetSerial())
			if isGood(r) {
				d.good = append(d.good, r)
			}
		}
	}
}

func isGood(r *vaultpb.Certificate) bool {
	return !r.GetRevoked() && r.GetNotAfter().AsTime().After(time.Now())
}

func sameHolder(a, b *vaultpb.Certificate) bool {
	return a.GetRole() == b.GetRole() && a.GetName() == b.GetName()
}

// first is the certificate that became r by renewals.
func (d *dismissal) first(r *vaultpb.Certificate) string {
	for {
		i := slices.IndexFunc(d.all, func(o *vaultpb.Certificate) bool { return o.GetSerial() == r.GetIssuedWith() && sameHolder(o, r) })
		if i < 0 {
			return r.GetSerial()
		}
		r = d.all[i]
	}
}

// holders names users together, because an administrator may have made hundreds. What stands beside a certificate that somebody else issued to the same name is suspect.
func (d *dismissal) holders() (lines []string) {
	var users []string
	for _, r := range d.good {
		beside := slices.ContainsFunc(d.all, func(o *vaultpb.Certificate) bool {
			return isGood(o) && sameHolder(o, r) && d.first(o) != d.first(r)
		})
		line := fmt.Sprintf("%s %s, certificate %s", r.GetRole(), r.GetName(), r.GetSerial())
		switch {
		case beside:
			lines = append(lines, line+", a second one beside that of "+r.GetName())
		case r.GetRole() == string(fsm.RoleUser) && d.name != "":
			users = append(users, r.GetName())
		default:
			lines = append(lines, line)
		}
	}
	for _, r := range d.all {
		if line := fmt.Sprintf("%s %s: the same name in another role", r.GetRole(), r.GetName()); d.name != "" && r.GetName() == d.name && isGood(r) && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if slices.Sort(users); len(users) > 0 {
		lines = append(lines, "users: "+strings.Join(slices.Compact(users), ", "))
	}
	return lines
}
