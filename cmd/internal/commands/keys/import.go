package keys

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/hmackey"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxMaterial bounds key files: the PEM of an RSA-4096 key has some 3300 bytes, and each certificate of its chain as many.
const maxMaterial = 64 << 10

func importKeyCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "import-key", Short: "Manage the one-time HSM keys that wrap key material for import"}
	c.AddCommand(importKeyCreate(e))
	return c
}

func importKeyCreate(e *cli.Env) *cobra.Command {
	req := &vaultpb.CreateImportKeyRequest{}
	out, inDevice := "", false
	c := keyArg(e, "create", "Create an import key for one import; check its fingerprint before wrapping", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if inDevice && !cli.SuitsDevice(req.GetForm()) {
			return cli.BadArgument("a PKCS #11 device does not have the form ecdh", "the same command without --form")
		}
		// A device is not the default, because the other machine may have a script or a release that wraps only for soft tokens.
		// Those do not know SHA-1 either.
		form, _ := hsm.ParseForm(req.GetForm()) // the node refuses an unknown form
		req.Name, req.AnyForm = name, inDevice || form == hsm.FormRSASHA1
		reply, err := c.CreateImportKey(cmd.Context(), req)
		switch warning := reply.GetWarning(); {
		case err != nil:
			return err
		case inDevice && !reply.GetInDevice():
			why := cmp.Or(warning, "no node of this cluster can import into a PKCS #11 device")
			return kind.New(kind.Unsupported, "--in-device cannot be met: "+why, map[string]string{kind.MetaTry: "conclave status"})
		case warning != "" && !req.GetAnyForm():
			e.Say("warning: %s; to have a device unwrap it, create the import key with --in-device", warning)
		case warning != "":
			e.Say("warning: %s", warning)
		}
		file := cli.ImportKeyFile(reply)
		if out != "" {
			if err := e.WriteOutput(out, []byte(file)); err != nil {
				return err
			}
		}
		if !e.Structured() {
			reply.Form, reply.Warning = hsm.Form(reply.GetForm()).Name(), ""
		}
		if err := e.Print(reply); err != nil || out != "" || e.Structured() {
			return err
		}
		return e.WriteText("\n" + file)
	})
	c.Flags().BoolVar(&inDevice, "in-device", false, "create it in a PKCS #11 device, or fail (default: a node with the soft token, if any)")
	algorithmFlag(c, &req.Algorithm)
	c.Flags().StringVar(&out, "out", "", "`file` for the public key, as PEM")
	formFlag(c, &req.Form, "wrapping method that the import will use (default: rsa-aes, or what the HSM has)")
	return c
}

func keyImport(e *cli.Env) *cobra.Command {
	req := &vaultpb.ImportKeyRequest{Key: &vaultpb.CreateKeyRequest{}}
	key, plan := req.Key, &planFlags{}
	var wrapped, plain, form, public, krlFile string
	var unlocker cli.Unlocker
	c := keyArg(e, "import", "Import your own key in wrapped form, or someone else's public key", func(
		cmd *cobra.Command, c *client.Client, name string,
	) (err error) {
		if err = plan.create(key); err != nil {
			return err
		}
		key.Name, req.RequestId = name, e.Flags.RequestID
		if class, export := cmd.Flags().Changed("class"), cmd.Flags().Changed("exportable"); req.GetNextVersion() && (class || export) {
			reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name})
			if err != nil {
				return err
			}
			if k := reply.GetKey(); class && k.GetClass() != key.GetClass() || export && (k.GetExportable() == "yes") != key.GetExportable() {
				return cli.BadArgument(fmt.Sprintf("a new version inherits the key's settings, which differ from the flags: class %s, exportable %s",
					k.GetClass(), k.GetExportable()), "another name, without --next-version")
			}
		}
		earlier, err := readEarlierKRL(cmd.Context(), e, c, req, krlFile)
		if err != nil {
			return err
		}
		switch {
		case public != "":
			req.PublicKey, err = cli.ReadHoldersKey(e, public)
		case plain != "":
			err = wrapHere(e, cmd, c, req, plain, form, &unlocker)
		default:
			req.Wrapped, err = e.ReadInput(wrapped, hsm.MaxImport, "the output of conclave key wrap-for-import")
			err = cmp.Or(err, cli.NotPrivate(wrapped, req.GetWrapped(), "--plain-file, which wraps it first"))
		}
		if err != nil {
			return err
		}
		reply, err := c.ImportKey(cmd.Context(), req)
		if err := e.Show(reply, err); err != nil {
			return err
		}
		e.Warn(reply.GetWarnings())
		if err := earlier.RevokeAgain(cmd.Context(), e, c, name, ""); err != nil {
			e.Say("the key is imported without its revocations; finish with: %s",
				suggest.Command("conclave ca revoke %s --crl %s", name, krlFile))
			return err
		}
		if k := reply.GetKey(); advice.MayHoldFunds(k) {
			impact.WarnOfNewKey(cmd.Context(), e, c, k)
		}
		if family := hsm.Algorithm(key.GetAlgorithm()).Family(); public == "" && (family == hsm.FamilyCipher || family == hsm.FamilyDecrypt) {
			e.Say("keep the original key until you have re-encrypted its data: conclave decrypt reads only Conclave's own ciphertexts, and " +
				"RSA-OAEP with SHA-256 from other programs")
		}
		return nil
	})
	plan.ofNew(e, c, key, "class whose controls apply to the key; a hardware-only class needs the custodians' approval")
	s := c.Flags()
	s.StringVar(&req.ImportKey, "import-key", "", "`id` of the import key (key import-key create)")
	s.StringVar(&wrapped, "in", "", "`file` with the wrapped material; - is stdin")
	s.StringVar(&plain, "plain-file", "",
		"`file` with the private key (PEM, DER, PKCS #12, JWK or OpenSSH) or the raw secret; the command wraps it to a new import key, "+
			"so only the wrapped form leaves this machine")
	s.StringVar(&public, "public-file", "",
		"`file` with someone else's public key (PEM, DER, a certificate, JWK, OpenSSH or RFC 4716), "+
			"to verify their signatures or encrypt to them")
	s.BoolVar(&req.NextVersion, "next-version", false,
		"add the material as the next version of an imported key, which keeps its class and settings")
	formFlag(c, &form, "wrapping method for --plain-file (default: rsa-aes, or what the HSM has)")
	unlocker.Flag(c)
	s.StringVar(&key.Issues, "issues", "", "import the key of a CA for x509 or ssh; conclave ca import also installs its certificate")
	s.StringVar(&krlFile, "crl", "", "`file` with the latest KRL of an SSH CA, whose entries stay revoked, or none; required for such a CA")
	addFromVault(e, c, key, plan)
	c.MarkFlagsOneRequired("in", "plain-file", "public-file", fromVaultFlag)
	c.MarkFlagsMutuallyExclusive("crl", fromVaultFlag)
	c.MarkFlagsMutuallyExclusive("in", "plain-file", "public-file")
	c.MarkFlagsMutuallyExclusive("import-key", "plain-file", "public-file")
	c.MarkFlagsMutuallyExclusive("form", "public-file")
	c.MarkFlagsMutuallyExclusive("issues", "next-version")
	for _, ofKey := range []string{"public-file", "label", "description", "purpose", "link", "rotate-every", "activate-at", "deactivate-at"} {
		c.MarkFlagsMutuallyExclusive("next-version", ofKey)
	}
	c.MarkFlagsMutuallyExclusive("in", "form") // the import key has a form
	c.MarkFlagsRequiredTogether("in", "import-key")
	return c
}

// readEarlierKRL reads --crl, which the key of an SSH CA needs. An X.509 CA gets its CRL with its certificate, from ca install.
func readEarlierKRL(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.ImportKeyRequest, file string) (ca.EarlierKRL, error) {
	issues := req.GetKey().GetIssues()
	if req.GetNextVersion() {
		had, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetKey().GetName()}) // the import reports a failure
		issues = had.GetKey().GetIssues()
	}
	if fsm.Issues(issues) != fsm.IssuesSSH {
		if file != "" {
			return ca.EarlierKRL{}, cli.BadArgument("--crl is for the key of an SSH CA", "conclave ca install --crl, for an X.509 CA")
		}
		return ca.EarlierKRL{}, nil
	}
	return ca.ReadEarlierKRL(e, file)
}

// encodedText has all that hex and base64 are made of. Fewer than one in a billion random secrets have nothing else.
const encodedText = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_=\r\n"

// checkMaterial refuses what no node would take, before an import key is made or spent for it.
func checkMaterial(e *cli.Env, algorithm string, material []byte) error {
	if family := hsm.Algorithm(algorithm).Family(); (family == hsm.FamilyCipher || family == hsm.FamilyMAC) && cli.PrivateDER(material) {
		return cli.BadArgument("the file is a private key, but "+algorithm+" takes a raw secret", "the --algorithm of that key")
	}
	alg := hsm.Algorithm(algorithm)
	err := soft.CheckImport(alg, material)
	switch advice := hmackey.Advice(algorithm, len(material)); {
	case err == nil && !alg.Asymmetric() && len(bytes.Trim(material, encodedText)) == 0:
		e.Say("warning: the secret is text, and is not decoded; if it is hex or base64, decode it and import it again under another name")
		return nil
	case err == nil || !alg.Known(): // the cluster may be newer
		return nil
	case advice != "" && !utf8.Valid(material): // so it is neither hex nor base64
		return cli.BadArgument(err.Error()+"; "+advice, "conclave help import-export")
	case alg.Asymmetric():
		return cli.BadArgument(err.Error(), "")
	}
	return cli.BadArgument(err.Error(), "the raw bytes (from hex: xxd -r -p FILE, from base64: base64 -d FILE, piped into this command)")
}

// wrapHere makes an import key and wraps the material of a file to it.
func wrapHere(e *cli.Env, cmd *cobra.Command, c *client.Client, req *vaultpb.ImportKeyRequest, path, form string, u *cli.Unlocker) error {
	material, err := readMaterial(e, path, u)
	if err != nil {
		return err
	}
	defer clear(material)
	if err := checkMaterial(e, req.GetKey().GetAlgorithm(), material); err != nil {
		return err
	}
	req.ImportKey, req.Wrapped, err = e.WrapForImport(cmd.Context(), c, &vaultpb.CreateImportKeyRequest{
		Name: req.GetKey().GetName(), Algorithm: req.GetKey().GetAlgorithm(), Form: form, AnyForm: cli.SuitsDevice(form),
	}, material)
	return err
}

func wrapForImport(e *cli.Env) *cobra.Command {
	var to, in, out, algorithm, fingerprint string
	var unlocker cli.Unlocker
	c := &cobra.Command{
		Use: "wrap-for-import", Short: "Wrap key material to an import key, locally and offline", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.SpareInput(e, in, out, "wrapped key", ".wrapped"); err != nil {
				return err
			}
			file, err := e.ReadInput(to, maxMaterial, "the file written by conclave key import-key create --out")
			if err != nil {
				return err
			}
			importKey, err := cli.ParseImportKey(file)
			if err != nil {
				return noImportKey(err)
			}
			material, err := readMaterial(e, in, &unlocker)
			if err != nil {
				return err
			}
			defer clear(material)
			if algorithm := cmp.Or(algorithm, string(importKey.Algorithm)); algorithm != "" {
				if err := checkMaterial(e, algorithm, material); err != nil {
					return err
				}
			}
			if err := compared(e, cmd.Context(), importKey.To.PublicKey(), to, fingerprint); err != nil {
				return err
			}
			wrapped, err := importKey.Wrap(material)
			if err != nil {
				return err
			}
			return e.WriteOutput(out, wrapped)
		},
	}
	c.Flags().StringVar(&to, "to", "", "`file` with the public import key, as PEM")
	c.Flags().StringVar(&in, "in", "", "`file` with the private key (PEM, DER, PKCS #12, JWK or OpenSSH) or the raw secret; - is stdin")
	c.Flags().StringVar(&out, "out", "", "output `file` for the wrapped material; - is stdout")
	c.Flags().StringVar(&algorithm, "algorithm", "", "check first that the material is a key for this algorithm; a failed import would use up the import key")
	fingerprintFlag(c, &fingerprint)
	unlocker.Flag(c)
	cli.Complete(c, "algorithm", cli.AlgorithmNames()...)
	cli.Required(c, "to", "in", "out")
	return c
}

func fingerprintFlag(c *cobra.Command, fingerprint *string) {
	c.Flags().StringVar(fingerprint, "fingerprint", "",
		"SHA-256 fingerprint of the public key in --to; get it from the key's creator, "+
			"not from the person who delivered the file (default: ask on the terminal)")
}

// compared has a person compare a public key, by another way than that by which its file came, before anything secret is wrapped to it: whoever carried
// the file may have put his own key there.
func compared(e *cli.Env, ctx context.Context, spki []byte, path, given string) error {
	shown := fsm.Fingerprint(sha256.Sum256(spki))
	if given != "" {
		if told, ok := fsm.ParseFingerprint(given); !ok || told != shown {
			return cli.BadArgument(fmt.Sprintf("the key in %s has the fingerprint %s, not the expected %s: the file may have been replaced. "+
				"Nothing was wrapped", path, shown.Spoken("-"), given), "")
		}
		return nil
	}
	answer, err := terminal.Ask(ctx,
		cli.PrintableLines(fmt.Sprintf("Anyone who has the private key for %s will be able to read the wrapped material. The key's "+
			"fingerprint is\n\n"+
			"  %s\n\n"+
			"Has the key's creator confirmed this fingerprint, for example by telephone?", path, shown.Spoken("\n  ")))+"Type yes to go on: ")
	switch {
	case kind.Of(err) == kind.InvalidArgument: // the fingerprint is not shown: in a script it would be copied, and not compared
		return cli.BadArgument("nobody has confirmed the "+
			"fingerprint of the key in "+path+", and there is no terminal to ask on. Nothing was wrapped",
			"--fingerprint, with the value that you got from the key's creator")
	case err == nil && answer != "yes":
		return cli.ErrNotConfirmed
	}
	return err
}

func noImportKey(err error) error {
	return cli.BadArgument("the public import key: "+err.Error(), "the file written by conclave key import-key create --out")
}

func formFlag(c *cobra.Command, form *string, usage string) {
	c.Flags().StringVar(form, "form", "", "`"+strings.Join(hsm.FormNames(), "|")+"`: "+usage)
	cli.Complete(c, "form", hsm.FormNames()...)
}
