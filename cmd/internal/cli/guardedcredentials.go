package cli

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// GuardCredentials has the command's clients open their files with wholefile.OpenGuarded. A command that writes a credential back calls
// it before it connects. If the command runs as root, the folder's owner could otherwise have another identity renewed into their folder.
func (e *Env) GuardCredentials() { e.guarded = true }

// GuardCredentialsIf calls GuardCredentials before a command runs, if its flags say that it renews. It wraps RunE, because cobra ignores
// the PreRun of a command that has flag groups, which get a PreRunE.
func (e *Env) GuardCredentialsIf(c *cobra.Command, renews func() bool) {
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if renews() {
			e.GuardCredentials()
		}
		return run(cmd, args)
	}
}

// guardedOpener lets the CA certificate be a link to anywhere, because applications often share that file.
func guardedOpener(ca, cert, key string) textfile.Opener {
	return func(path string) (*os.File, error) {
		if path == ca && path != cert && path != key {
			return wholefile.OpenPublic(path)
		}
		return wholefile.OpenGuarded(path)
	}
}
