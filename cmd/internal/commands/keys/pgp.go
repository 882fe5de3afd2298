package keys

import (
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	maxClearText = 16 << 20 // it is held in memory; the Release file of all Debian has 150 KiB
	maxUserID    = 256      // bytes: a name and an address
)

// errDryRun stops a signature when its digest is known.
var errDryRun = errors.New("a dry run signs nothing")

func pgpCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "pgp", Short: "Create OpenPGP signatures with an RSA key, for Debian packages and repositories",
		Long: "Each version of an RSA key can act as an OpenPGP key that works with gpgv, apt and debsig-verify. If a signature needs " +
			"approval, these commands wait for it; use --timeout to limit the wait. See conclave help sign-deb.",
	}
	c.AddCommand(pgpKey(e), pgpSign(e))
	return c
}

func pgpKey(e *cli.Env) *cobra.Command {
	var userID string
	c := pgpSigning(e, "key", "Create the OpenPGP public key for verifiers; this uses one signature",
		func(_ *cobra.Command, k openPGPKey) ([]byte, error) {
			if userID == "" || len(userID) > maxUserID || !utf8.ValidString(userID) || strings.ContainsFunc(userID, unicode.IsControl) {
				return nil, cli.BadArgument(fmt.Sprintf("--user-id must be one line of 1 to %d bytes", maxUserID),
					"--user-id 'Example releases <release@example.com>'")
			}
			return k.Export(userID)
		})
	c.Example = "  conclave pgp key release/app --user-id 'Example <release@example.com>' --out example.asc"
	c.Flags().StringVar(&userID, "user-id", "", "`text` that verifiers show: NAME <ADDRESS>")
	cli.Required(c, "user-id")
	return c
}

func pgpSign(e *cli.Env) *cobra.Command {
	var in string
	var clearText bool
	var seconds uint32
	c := pgpSigning(e, "sign", "Create a detached signature of a file, or clearsign a text", func(
		cmd *cobra.Command, k openPGPKey,
	) ([]byte, error) {
		out, _ := cmd.Flags().GetString("out")
		if err := cli.SpareInput(e, in, out, "signature", ".asc"); err != nil {
			return nil, err
		}
		at := time.Unix(int64(seconds), 0)
		if !cmd.Flags().Changed("time") {
			at = time.Now()
			e.Say("the signature includes the current time; to repeat the same request, pass --time %d", at.Unix())
		}
		if clearText {
			text, err := e.ReadInput(in, maxClearText, "leave out --clear")
			if err != nil {
				return nil, err
			}
			return k.Clear(text, at)
		}
		src, err := cli.OpenInput(cmd.Context(), e, in)
		if err != nil {
			return nil, err
		}
		defer src.Close()
		sign := k.Sign
		k.Sign = func(digest []byte) ([]byte, error) {
			src.Progress.End() // before anything is said about a request
			return sign(digest)
		}
		return k.Detached(src, at)
	})
	c.Example = `  conclave pgp sign release/app app.tar --out app.tar.asc
  conclave pgp sign release/app Release --clear --out InRelease`
	fileArg(c, &in)
	c.Flags().BoolVar(&clearText, "clear", false, "write the text with its signature below it, as for InRelease")
	c.Flags().Uint32Var(&seconds, "time", 0, "signature time, in Unix `seconds` as printed by date +%s (default: now)")
	return c
}

// pgpSigning is a command that makes one signature with a version of a key, and writes what form makes of it.
func pgpSigning(e *cli.Env, use, short string, form func(*cobra.Command, openPGPKey) ([]byte, error)) *cobra.Command {
	var out string
	var version uint32
	var dryRun bool
	c := keyArg(e, use, short, func(cmd *cobra.Command, c *client.Client, name string) error {
		req := &vaultpb.SignRequest{Name: name, Version: version, Scheme: "rsa-pkcs1-sha256", Prehashed: true}
		k, err := pgpKeyOf(cmd, c, req)
		if err != nil {
			return err
		}
		k.Sign = func(digest []byte) ([]byte, error) {
			if req.Data = digest; dryRun {
				return nil, errDryRun
			}
			reply, err := c.SignApproved(cmd.Context(), req, fsm.RequestLife, func(_ string, why error) { e.Say("waiting with digest %x: %v", digest, why) })
			return reply.GetSignature(), err
		}
		armored, err := form(cmd, k)
		digest := hex.EncodeToString(req.GetData())
		o := cli.Object{}.With("key", name).With("version", req.GetVersion()).With("fingerprint", k.Fingerprint()).With("digest", digest)
		switch {
		case errors.Is(err, errDryRun):
			return e.PrintText(o, digest+"\n")
		case errors.Is(err, errEarly):
			return cli.BadArgument(err.Error(), "a later --time")
		case errors.Is(err, errNoText):
			return cli.BadArgument(err.Error(), "leave out --clear")
		case err != nil:
			return cli.Interrupted(err)
		case out == cli.StandardStream && e.Structured():
			return e.Print(o.With("armor", string(armored)))
		}
		if err := e.WriteOutput(out, armored); err != nil || out == cli.StandardStream {
			return err
		}
		return e.Print(o.With("out", out))
	})
	outFlag(c, &out)
	versionFlag(e, c, &version, anyActive)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "sign nothing, and print the digest that would be signed: for conclave request approve --digest")
	return c
}

// pgpKeyOf reads the public half of the version that req names, and pins req to it.
func pgpKeyOf(cmd *cobra.Command, c *client.Client, req *vaultpb.SignRequest) (openPGPKey, error) {
	reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: req.GetName()})
	if err != nil {
		return openPGPKey{}, err
	}
	key := reply.GetKey()
	if a := key.GetAlgorithm(); !strings.HasPrefix(a, "rsa-") || strings.HasSuffix(a, "-oaep") {
		return openPGPKey{},
			cli.BadArgument(fmt.Sprintf("key %s is for %s, but Conclave needs an RSA key for OpenPGP signatures", key.GetName(), a),
				"conclave key create NAME --algorithm rsa-3072")
	}
	req.Version = cmp.Or(req.GetVersion(), key.GetPrimaryVersion())
	half, err := c.GetPublicKey(cmd.Context(), &vaultpb.GetPublicKeyRequest{Name: req.GetName(), Version: req.GetVersion()})
	if err != nil {
		return openPGPKey{}, err
	}
	der, _ := cli.PublicKeyOf([]byte(half.GetPem()))
	parsed, _ := x509.ParsePKIXPublicKey(der)
	public, isRSA := parsed.(*rsa.PublicKey)
	i := slices.IndexFunc(key.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetVersion() == req.GetVersion() })
	if !isRSA || i < 0 {
		return openPGPKey{},
			kind.New(kind.Internal, fmt.Sprintf("the node returned no RSA key for version %d of %s", req.GetVersion(), key.GetName()), nil)
	}
	return openPGPKey{Public: public, Created: key.GetVersions()[i].GetCreatedAt().AsTime()}, nil
}
