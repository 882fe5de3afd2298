package dev

import (
	"context"
	"os"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
)

// User issues a certificate to an ordinary user, and returns the configuration with which they call all nodes.
func (c *Cluster) User(ctx context.Context, name string) (client.Config, error) {
	admin, err := c.dev.client(adminName, c.Addresses()...)
	if err != nil {
		return client.Config{}, err
	}
	defer func() { _ = admin.Close() }()
	cert, err := issue(ctx, admin, fsm.RoleUser, name)
	if err != nil {
		return client.Config{}, err
	}
	ca, err := os.ReadFile(c.dev.secret("ca.crt"))
	return client.Config{Addresses: c.Addresses(), CACert: ca, Certificate: cert}, err
}
