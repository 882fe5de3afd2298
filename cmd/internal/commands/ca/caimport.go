package ca

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// existingCA is what ca import is asked.
type existingCA struct {
	key                              vaultpb.CreateKeyRequest
	keyFile, chainFile, origin, form string
	crls                             crlFlags
	unlocker                         cli.Unlocker

	signer  crypto.Signer
	chain   []*x509.Certificate
	revoked []x509.RevocationListEntry
	krls    []EarlierKRL
}

func caImport(e *cli.Env) *cobra.Command {
	var ca existingCA
	c := ofIssuer(e, "import NAME", "Import an existing CA with its private key", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		ca.key.Name = args[0]
		if err := ca.read(e); err != nil {
			return err
		}
		return ca.bring(cmd.Context(), e, c)
	})
	c.Long = "Import an existing CA with its private key. The key is wrapped on this machine, and the CA is permanently marked as " +
		"imported, because anyone with a copy of the key can issue certificates that the log does not record. Everything is checked " +
		"before the key is stored. If the command stops, for example because it needs approval, run it again to continue."
	c.Example = "  conclave ca import pki/old --plain-file old.p12 --crl old.crl\n" +
		"  conclave ca import pki/plant --plain-file plant.key --chain plant-chain.pem --crl none\n" +
		"  conclave ca import ssh/users --issues ssh --plain-file user_ca --crl revoked.krl"
	s := c.Flags()
	s.StringVar(&ca.keyFile, "plain-file", "", "`file` with the CA's private key: PEM, DER, PKCS #12, JWK or OpenSSH; - is stdin")
	s.StringVar(&ca.chainFile, "chain", "", "`file` with the CA's certificate and its chain up to the root, if --plain-file lacks any of them")
	ca.crls.define(c, "`file` with the CA's latest CRL or KRL, whose entries stay revoked, or none; required; repeat it for each partition")
	s.StringVar(&ca.key.Issues, "issues", "x509", "what the CA issues: x509 or ssh")
	s.StringVar(&ca.key.Class, "class", "", "class of the CA's key; a hardware-only class needs the custodians' approval (default: standard)")
	s.StringVar(&ca.origin, "publish", "", "`address` at which verifiers reach conclave ca serve, or the nodes: http://pki.example.com")
	s.StringVar(&ca.form, "form", "", "`"+strings.Join(hsm.FormNames(), "|")+"`: wrapping method (default: rsa-aes, or what the HSM has)")
	ca.unlocker.Flag(c)
	cli.Complete(c, "issues", "x509", "ssh")
	cli.Complete(c, "form", hsm.FormNames()...)
	e.CompleteFlag(c, "class", cli.ClassNames)
	cli.Required(c, "plain-file")
	return c
}

// read checks all that needs no cluster.
func (ca *existingCA) read(e *cli.Env) error {
	issues := fsm.Issues(ca.key.GetIssues())
	switch {
	case issues != fsm.IssuesX509 && issues != fsm.IssuesSSH:
		return cli.BadArgument("only a CA for x509 or ssh can be imported", "")
	case issues == fsm.IssuesSSH && ca.chainFile != "":
		return cli.BadArgument("--chain is for X.509 only", "")
	case issues == fsm.IssuesSSH && ca.crls.lose:
		return cli.BadArgument("--"+loseFlag+" is for X.509 only", "")
	case ca.keyFile == cli.StandardStream && cli.IsTerminal(e.Deps.Stdin):
		return cli.BadArgument("a terminal would show the key as it is typed", "name its file, or pipe it into this command")
	}
	if err := ca.crls.check(); err != nil {
		return err
	}
	file, err := e.ReadInput(ca.keyFile, cli.MaxPEM, "the CA's private key")
	if err != nil {
		return err
	}
	defer clear(file)
	plain, err := ca.unlocker.Unpack(e, ca.keyFile, file)
	if err != nil {
		return err
	}
	defer clear(plain)
	if bytes.Count(plain, []byte("PRIVATE KEY-----")) > 2 {
		return cli.BadArgument(ca.keyFile+" has more than one private key", "a file with only the CA's key")
	}
	if ca.signer, err = textfile.PrivateKey(plain); err != nil {
		return cli.BadArgument(ca.keyFile+": "+err.Error(), "")
	}
	ca.key.Algorithm = algorithmOf(ca.signer.Public())
	settings := fsm.CreateKey{Name: fsm.KeyName(ca.key.GetName()), Algorithm: ca.key.GetAlgorithm(), Issues: issues}
	if err := fsm.ValidKeySettings(settings); err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	if issues == fsm.IssuesSSH {
		return ca.readKRLs(e)
	}
	if err := ca.readChain(e, plain); err != nil {
		return err
	}
	ca.revoked, err = ca.crls.read(e, ca.chain)
	return err
}

func (ca *existingCA) readKRLs(e *cli.Env) error {
	if len(ca.crls.files) == 0 {
		return errNoKRL()
	}
	for _, file := range ca.crls.files {
		list, err := ReadEarlierKRL(e, file)
		if err != nil {
			return err
		}
		if err := list.checkSpares(ca.signer.Public()); err != nil {
			return err
		}
		ca.krls = append(ca.krls, list)
	}
	return nil
}

func algorithmOf(public crypto.PublicKey) string {
	switch key := public.(type) {
	case *rsa.PublicKey:
		return fmt.Sprint("rsa-", key.N.BitLen())
	case *ecdsa.PublicKey:
		return fmt.Sprint("ecdsa-p", key.Params().BitSize)
	case ed25519.PublicKey:
		return string(hsm.Ed25519)
	}
	return "an unknown algorithm"
}

// readChain joins the certificates of --chain and those beside the key. Where both have one for the key, --chain has the newer.
func (ca *existingCA) readChain(e *cli.Env, keyFile []byte) (err error) {
	own := func(c *x509.Certificate) bool { return isKey(ca.signer.Public(), c.PublicKey) }
	if ca.chainFile != "" {
		text, err := readChain(e, ca.chainFile, "give certificates only", &ca.unlocker)
		if err != nil {
			return err
		}
		if ca.chain, err = textfile.Certificates(text); err != nil {
			return cli.BadArgument(ca.chainFile+": "+err.Error(), "")
		}
	}
	if !slices.ContainsFunc(ca.chain, own) || !slices.ContainsFunc(ca.chain, isRoot) {
		beside, err := textfile.Certificates(keyFile)
		if err != nil && ca.chainFile == "" {
			return cli.BadArgument(ca.keyFile+": "+err.Error(), "--chain, with the CA's certificate and its chain")
		}
		if slices.ContainsFunc(ca.chain, own) {
			beside = slices.DeleteFunc(beside, own)
		}
		ca.chain = append(beside, ca.chain...)
	}
	if ca.chain = textfile.SortIntoChain(ca.chain); !own(ca.chain[0]) {
		return cli.BadArgument(fmt.Sprintf("the private key in %s is not that of the first certificate in the chain, %.200q", ca.keyFile,
			ca.chain[0].Subject), "the CA's own key, and only its own certificate with the chain above it")
	}
	return nil
}

func isRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

func isKey(one, other crypto.PublicKey) bool {
	key, comparable := one.(interface{ Equal(crypto.PublicKey) bool })
	return comparable && key.Equal(other)
}

// bring publishes the CA last, so that no verifier gets a CRL without the earlier revocations.
func (ca *existingCA) bring(ctx context.Context, e *cli.Env, c *client.Client) error {
	name, chain, address := ca.key.GetName(), "", ""
	for _, one := range ca.chain {
		chain += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: one.Raw}))
	}
	if ca.origin != "" {
		address = issuerURL(ca.origin, name)
	}
	plan := &vaultpb.CheckIssuerRequest{Name: name, Issues: ca.key.GetIssues(), Class: ca.key.GetClass(), Url: address, Chain: chain}
	if _, err := c.CheckIssuer(ctx, plan); err != nil {
		return err
	}
	if err := ca.importKey(ctx, e, c); err != nil {
		return err
	}
	reply, err := c.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: name, Chain: chain})
	if err == nil {
		err = earlierCRL{version: 1, revoked: ca.revoked}.revokeAgain(ctx, e, c, name)
	}
	for _, list := range ca.krls {
		if err == nil {
			err = list.RevokeAgain(ctx, e, c, name, "")
		}
	}
	if err == nil && address != "" {
		reply, err = c.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: name, Url: &address})
	}
	if err != nil {
		sayUnfinished(e, name)
		return err
	}
	e.Say("destroy the other copies of the key: what they sign is not recorded")
	return e.Print(reply)
}

// importKey imports the key unless an earlier run has.
func (ca *existingCA) importKey(ctx context.Context, e *cli.Env, c *client.Client) error {
	had, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: ca.key.GetName()})
	if k := kind.Of(err); err == nil {
		return ca.isEarlierImport(ctx, c, had.GetKey())
	} else if k != kind.NotFound && k != kind.Denied {
		return err
	}
	material, err := x509.MarshalPKCS8PrivateKey(ca.signer)
	if err != nil {
		return err
	}
	defer clear(material)
	id, wrapped, err := e.WrapForImport(ctx, c, &vaultpb.CreateImportKeyRequest{
		Name: ca.key.GetName(), Algorithm: ca.key.GetAlgorithm(), Form: ca.form, AnyForm: cli.SuitsDevice(ca.form),
	}, material)
	if err != nil {
		return err
	}
	reply, err := c.ImportKey(ctx, &vaultpb.ImportKeyRequest{RequestId: e.Flags.RequestID, ImportKey: id, Wrapped: wrapped, Key: &ca.key})
	e.Warn(reply.GetWarnings())
	return err
}

// isEarlierImport accepts an existing key only if it is this very one, with the same settings.
func (ca *existingCA) isEarlierImport(ctx context.Context, c *client.Client, k *vaultpb.Key) error {
	taken := kind.New(kind.AlreadyExists, "key "+k.GetName()+" already exists, and is not an import of this CA with these settings",
		map[string]string{kind.MetaTry: "another name"})
	if k.GetIssues() != ca.key.GetIssues() || k.GetClass() != cmp.Or(ca.key.GetClass(), k.GetClass()) {
		return taken
	}
	first, err := c.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: k.GetName(), Version: 1})
	if err != nil {
		return err
	}
	who, err := lookup.StrangerBehind(ctx, c, k)
	if err != nil {
		return err
	}
	spki, _ := cli.PublicKeyOf([]byte(first.GetPem())) // one that cannot be read is another key
	if public, _ := x509.ParsePKIXPublicKey(spki); who != "" || !isKey(ca.signer.Public(), public) {
		return taken
	}
	return nil
}
