package cli

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
)

// Unlocker opens the files that a command is given, and asks for a passphrase where one is needed.
type Unlocker struct{ file string }

// Flag adds --passphrase-file.
func (u *Unlocker) Flag(c *cobra.Command) {
	c.Flags().StringVar(&u.file, "passphrase-file", "",
		"`file` (mode 0600) with the passphrase of an encrypted key or a PKCS #12 file (default: ask on the terminal)")
}

// Unpack is textfile.Unpack for the content of the file at path. The caller wipes the result.
func (u *Unlocker) Unpack(e *Env, path string, file []byte) ([]byte, error) {
	var unread error
	plain, err := textfile.Unpack(file, func() (secret []byte, _ error) {
		secret, unread = u.passphrase(e, path)
		return secret, unread
	})
	if err != nil && unread == nil {
		return nil, BadArgument(path+": "+err.Error(), "")
	}
	return plain, err
}

func (u *Unlocker) passphrase(e *Env, path string) ([]byte, error) {
	if u.file != "" {
		content, err := wholefile.ReadPrivate(u.file, textfile.MaxPassphrase)
		if err != nil {
			return nil, BadArgument("--passphrase-file: "+err.Error(), "")
		}
		return textfile.Secret(content), nil
	}
	secret, err := terminal.Secret(e.Ctx, "Passphrase of "+path)
	if kind.Of(err) == kind.InvalidArgument {
		return nil, BadArgument(path+" is encrypted with a password, and there is no terminal to ask on", "--passphrase-file FILE")
	}
	return secret, err
}
