package vault_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// connectClient runs the first section of the page on Vault's API, and returns the rest.
func connectClient(t *testing.T, c *rig.Cluster) *rig.Page {
	page := c.Page(t, "vault-api.md", example, c.Balancer(t), "127.0.0.1:8100", freeAddress(t), "127.0.0.1:8101", freeAddress(t))
	page.Next("conclave agent")
	awaitAgent(t, c, "agent.log")
	says(t, page.Next("shop/encrypt"), "4111 1111")
	return page
}

func freeAddress(t *testing.T) string { return fmt.Sprint("127.0.0.1:", rig.Port(t)) }

func awaitAgent(t *testing.T, c *rig.Cluster, log string) {
	t.Helper()
	rig.Eventually(t, "the agent", func() error { _, err := c.Try(`grep -q "ready at" ` + log); return err })
}
