package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// A command that reads a node's settings would otherwise get as far as its first call of Linux on another system.
func TestCommandsOfANodeNeedLinux(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		ofANode := c.Flags().Lookup("config") != nil && c.Name() != "doctor" // doctor also checks a client
		if ofANode && !strings.Contains(cli.Help(c, 80), "This command needs Linux.") {
			t.Errorf("%s takes a node's settings: add it to linuxCommands in cmd/internal/cli", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(cli.Root(deps()))
}
