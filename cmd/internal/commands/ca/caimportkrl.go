package ca

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// EarlierKRL is what the servers of an SSH CA refused before its import. The zero value revokes nothing.
type EarlierKRL struct {
	file    []byte
	entries []krl.Entry
}

func errNoKRL() error {
	return cli.BadArgument("an imported SSH CA needs its latest KRL, or its new KRLs would readmit all that it has revoked",
		"--crl FILE, with the RevokedKeys file of your servers; or --crl none, if it has revoked nothing")
}

// ReadEarlierKRL reads the value of --crl for an SSH CA.
func ReadEarlierKRL(e *cli.Env, path string) (EarlierKRL, error) {
	switch path {
	case "":
		return EarlierKRL{}, errNoKRL()
	case noCRL:
		return EarlierKRL{}, nil
	}
	file, err := e.ReadInput(path, krl.MaxFile, "the CA's latest KRL")
	if err != nil {
		return EarlierKRL{}, err
	}
	entries, err := krl.Parse(file)
	switch {
	case errors.Is(err, krl.ErrNotKRL):
		return EarlierKRL{}, cli.BadArgument(path+": "+err.Error(), "for a list of public keys: ssh-keygen -k -f revoked.krl FILE")
	case err != nil:
		return EarlierKRL{}, cli.BadArgument(path+": "+err.Error(), "a new KRL from ssh-keygen -k; ssh-keygen -Q -l -f FILE lists the entries")
	}
	return EarlierKRL{file, entries}, nil
}

// checkSpares refuses a list that revokes the CA itself, before the CA's key is stored.
func (l EarlierKRL) checkSpares(ca crypto.PublicKey) error {
	key, err := ssh.NewPublicKey(ca)
	if err == nil && krl.NewList(l.entries).RevokesKey(key) {
		return cli.BadArgument("the KRL revokes this CA's own key, so servers refuse all that it signs", "a new CA: conclave ca create")
	}
	return err
}

// RevokeAgain adds the entries to the KRL of a CA. A repeat adds nothing. reason may be empty.
func (l EarlierKRL) RevokeAgain(ctx context.Context, e *cli.Env, c *client.Client, name, reason string) error {
	if len(l.entries) == 0 {
		return nil
	}
	reason = cmp.Or(reason, "on the CA's KRL before its import")
	reply, err := c.RevokeIssued(ctx, &vaultpb.RevokeIssuedRequest{Name: name, Krl: l.file, Reason: reason})
	WarnOf(e, []string{reply.GetWarning()})
	return err
}

// revokeByKRL is ca revoke --crl.
func revokeByKRL(ctx context.Context, e *cli.Env, c *client.Client, args []string, path, reason string) error {
	if len(args) > 1 || path == noCRL {
		return cli.BadArgument("--crl takes the file of a KRL, and no serial number",
			suggest.Command("conclave ca revoke %s --crl FILE", args[0]))
	}
	l, err := ReadEarlierKRL(e, path)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("The entries of %s (%d) will be on the KRL of %s permanently.", path, len(l.entries), args[0])
	if err := e.Confirm(ctx, what); err != nil {
		return err
	}
	if err := l.RevokeAgain(ctx, e, c, args[0], reason); err != nil {
		return err
	}
	return e.Print(cli.Object{}.With("issuer", args[0]).With("entries", len(l.entries)))
}
