package vaulttest

import (
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
)

// CA creates an X.509 CA with a certificate from its parent. A CA that is its own parent is a root, with one level below it.
func (c *Cluster) CA(name, parent fsm.KeyName, life time.Duration) {
	c.t.Helper()
	ctx := c.t.Context()
	n := c.Nodes()[0]
	_, _, err := n.Keys.Create(ctx, c.Admin, Request(), vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509})
	c.must(err)
	a := issuer.Authority{
		Issuer: parent, Subject: issuer.Subject{Key: name}, Name: []fsm.Label{{Name: "CN", Value: string(name)}}, Life: life,
	}
	if name == parent {
		a.PathLength = 1
	}
	signed, err := n.Issuers.IssueAuthority(ctx, c.Admin, Request(), a)
	c.must(err)
	_, err = n.Issuers.Set(ctx, c.Admin, Request(), name, nil, signed.Text+signed.Chain)
	c.must(err)
}
