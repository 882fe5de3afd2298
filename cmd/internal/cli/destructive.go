package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// destructiveVerbs name the commands that remove something, stop its users or cannot be undone, in whatever group.
var destructiveVerbs = []string{
	"abort", "change-custodians", "delete", "deny", "destroy", "drain", "raise", "reject", "remove", "reset", "retire-master", "revoke",
	"rotate-authority", "rotate-master", "set-rules", "suspend",
}

// Destructive reports whether a command names its cluster before it connects: it asks for confirmation, or has one of the verbs.
func Destructive(c *cobra.Command) bool {
	return c.Flags().Lookup(YesFlag) != nil || slices.Contains(destructiveVerbs, c.Name())
}

// announce names the cluster of a destructive command on stderr, once. It takes the client's own configuration, because a custodian's
// identity may lead elsewhere than the flags do. It asks no node, so it cannot delay a command during an outage.
func (e *Env) announce(cfg client.Config) {
	if e.announced == nil || e.announced.Swap(true) {
		return
	}
	cluster := cmp.Or(ClusterOf(cfg.CACert), "of unknown id")
	if e.selected.name != "" {
		cluster += " (context " + e.selected.name + ")"
	}
	e.sayWrapped("target: cluster " + cluster + " at " + strings.Join(cfg.Addresses, ", "))
}

// ClusterOf returns the id of the cluster that a CA certificate belongs to, or "" if it names none.
func ClusterOf(ca []byte) string {
	trusted, err := pki.ParseTrusted(ca)
	if err != nil {
		return ""
	}
	cluster, _ := trusted.Cluster() // empty with an error
	return cluster
}
