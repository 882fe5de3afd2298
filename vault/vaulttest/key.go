package vaulttest

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
)

// CreateKey creates a key as the administrator. It does not pass the request pipeline, so it works at every feature level.
func (c *Cluster) CreateKey(name fsm.KeyName, algorithm hsm.Algorithm, labels ...fsm.Label) {
	c.t.Helper()
	_, _, err := c.Nodes()[0].Keys.Create(c.t.Context(), c.Admin, Request(), vault.NewKey{Name: name, Algorithm: algorithm, Labels: labels})
	c.must(err)
}
