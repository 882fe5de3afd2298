package node

import (
	"context"
	"fmt"
)

// openKMIP adds the KMIP port to the server for clients, if the configuration has one.
func (n *node) openKMIP(context.Context) error {
	if n.cfg.KMIP.Bind == "" {
		return nil
	}
	l, err := n.cluster.Listen(n.cfg.KMIP.Bind)
	if err != nil {
		return fmt.Errorf("the port for KMIP clients: %w", err)
	}
	n.api.ServeKMIP(l)
	return nil
}
