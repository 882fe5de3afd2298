package dev

import (
	"context"
	"os"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
)

// UserConfig is AdministratorConfig for an ordinary user.
func (c *Cluster) UserConfig(ctx context.Context, name string, addrs ...string) (client.Config, error) {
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
	return client.Config{Addresses: addrs, CACert: ca, Certificate: cert}, err
}
