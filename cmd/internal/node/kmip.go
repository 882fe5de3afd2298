package node

import (
	"context"
	"fmt"
	"net"
)

// openKMIP adds the KMIP port to the server for clients, if the configuration has one.
func (n *node) openKMIP(ctx context.Context) error {
	if n.cfg.KMIP.Bind == "" {
		return nil
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", n.cfg.KMIP.Bind)
	if err != nil {
		return fmt.Errorf("the port for KMIP clients: %w", err)
	}
	n.api.ServeKMIP(l)
	return nil
}
