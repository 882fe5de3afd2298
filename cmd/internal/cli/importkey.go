package cli

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// SuitsDevice reports whether a PKCS #11 device may have the form that a user has asked for with --form.
func SuitsDevice(form string) bool {
	f, _ := hsm.ParseForm(form) // the node refuses an unknown form
	return f != hsm.FormECDH
}

// WrapForImport asks for an import key and wraps material to it. It returns the import key's id.
func (e *Env) WrapForImport(
	ctx context.Context, c *client.Client, req *vaultpb.CreateImportKeyRequest, material []byte,
) (string, []byte, error) {
	reply, err := c.CreateImportKey(ctx, req)
	if err != nil {
		return "", nil, err
	}
	if reply.GetWarning() != "" {
		e.Say("warning: %s", reply.GetWarning())
	}
	to, err := ParseImportKey([]byte(ImportKeyFile(reply))) // from the cluster itself: nobody carried it
	if err != nil {
		return "", nil, fmt.Errorf("the node's import key: %w", err)
	}
	wrapped, err := to.Wrap(material)
	return reply.GetId(), wrapped, err
}

// ImportKeyFile is the import key as PEM. A line before it says how to wrap, unless the kind of key implies that. OpenSSL skips the line.
func ImportKeyFile(k *vaultpb.ImportKeyReply) string {
	form := hsm.Form(k.GetForm())
	switch {
	case k.GetInDevice():
		return fmt.Sprintf("Wrap as %s, for a device that imports %s.\n%s", form.Name(), k.GetAlgorithm(), k.GetPublicKey())
	case form == hsm.FormRSASHA1:
		return fmt.Sprintf("Wrap as %s.\n%s", form.Name(), k.GetPublicKey())
	}
	return k.GetPublicKey()
}

var wrappingLine = lazyregexp.New(`(?m)^\s*Wrap as ([a-z0-9+-]+)(?:, for a device that imports ([a-z0-9-]+))?\.`)

// ImportKey is what ImportKeyFile says.
type ImportKey struct {
	To         hsm.Recipient
	Algorithm  hsm.Algorithm // set only for a device
	StatesForm bool          // the file names the form
}

// ParseImportKey reads a file of ImportKeyFile, or any file with a public key.
func ParseImportKey(file []byte) (k ImportKey, err error) {
	spki, err := PublicKeyOf(file)
	if err != nil {
		return k, err
	}
	var form hsm.Form
	if line := wrappingLine.FindSubmatch(textfile.Unmarked(file)); line != nil {
		if form, err = hsm.ParseForm(string(line[1])); err != nil {
			return k, err
		}
		k.Algorithm, k.StatesForm = hsm.Algorithm(line[2]), true
	}
	k.To, err = hsm.ParseRecipient(spki, form)
	return k, err
}

// Wrap wraps material in the import key's form. For a device, it makes the checks that the device cannot, and appends the public key.
func (k ImportKey) Wrap(material []byte) ([]byte, error) {
	if k.Algorithm == "" {
		return k.To.Wrap(material)
	}
	prepared, spki, err := soft.PrepareImport(k.Algorithm, material)
	if err != nil {
		return nil, BadArgument(err.Error(), "")
	}
	defer clear(prepared)
	wrapped, err := k.To.Wrap(prepared)
	if err != nil {
		return nil, err
	}
	return hsm.AppendPublicKey(wrapped, spki), nil
}
