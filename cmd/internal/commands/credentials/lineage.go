package credentials

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// ownCredential is a certificate or a token of the caller's role and name.
type ownCredential struct {
	kind, serial string
	parent       string // the certificate with which it was issued or renewed
	origin       string // of a renewal: the certificate that somebody else issued
	revoked      bool
	end          time.Time // for a token, the last day to which it can be renewed
}

// lineage has a holder's credentials by serial number.
type lineage map[string]ownCredential

func readLineage(ctx context.Context, c *client.Client) (lineage, error) {
	all := lineage{}
	next := func(q *vaultpb.ListOwnCredentialsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListOwnCredentials, &vaultpb.ListOwnCredentialsRequest{PageSize: cli.MaxPage}, next) {
		if err != nil {
			return nil, err
		}
		for _, r := range page.GetCertificates() {
			all[r.GetSerial()] = ownCredential{
				kind: "certificate", serial: r.GetSerial(), parent: r.GetIssuedWith(), origin: r.GetOrigin(),
				revoked: r.GetRevoked(), end: r.GetNotAfter().AsTime(),
			}
		}
		for _, t := range page.GetTokens() {
			all[t.GetId()] = ownCredential{
				kind: "token", serial: t.GetId(), parent: t.GetIssuedWith(), revoked: t.GetRevoked(), end: t.GetRenewableUntil().AsTime(),
			}
		}
	}
	return all, nil
}

// ancestry returns a credential and those that it descends from, as far back as the cluster records them.
func (l lineage) ancestry(serial string) (chain []ownCredential) {
	for c, known := l[serial]; known && len(chain) < len(l); c, known = l[c.parent] { // the bound ends a cycle in a node's answer
		chain = append(chain, c)
	}
	return chain
}

// descends reports whether a credential is the ancestor, or was made with it directly or indirectly. The origin bridges the renewals
// that the cluster has forgotten.
func (l lineage) descends(serial, ancestor string) bool {
	return slices.ContainsFunc(l.ancestry(serial), func(c ownCredential) bool {
		return c.serial == ancestor || c.parent == ancestor || c.origin == ancestor
	})
}

// branchOf returns the renewal of ancestor from which a credential descends, or false if the record does not show it.
func (l lineage) branchOf(serial, ancestor string) (string, bool) {
	for _, c := range l.ancestry(serial) {
		if c.parent == ancestor {
			return c.serial, true
		}
	}
	return "", false
}

// selected returns the wanted credentials in the order of their serial numbers.
func (l lineage) selected(wanted func(ownCredential) bool) (all []ownCredential) {
	for _, serial := range slices.Sorted(maps.Keys(l)) {
		if wanted(l[serial]) {
			all = append(all, l[serial])
		}
	}
	return all
}
