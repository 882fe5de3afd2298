package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// linuxCommands run a node or work on its files. A group stands for all of its commands.
var linuxCommands = []string{
	"bench", "dev", "files", "health", "hsm", "init", "join", "log-key", "migrate", "recover", "rehearse", "restore",
	"server", "wallet recover",
}

// NeedsLinux reports whether a command refuses to run on other systems.
func NeedsLinux(c *cobra.Command) bool {
	_, path, _ := strings.Cut(c.CommandPath(), " ")
	return slices.ContainsFunc(linuxCommands, func(name string) bool { return path == name || strings.HasPrefix(path, name+" ") })
}

// refuseWithoutLinux replaces the check of a command's arguments, so that nobody is first asked for flags that cannot help.
func (e *Env) refuseWithoutLinux(c *cobra.Command) {
	if here.runsNodes || !NeedsLinux(c) {
		return
	}
	c.Args = func(*cobra.Command, []string) error {
		e.started = true // its usage would not help either
		return BadArgument("this command needs Linux, because it runs a node or works on a node's files; this is "+here.name,
			"conclave help install")
	}
}
