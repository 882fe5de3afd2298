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

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/pgpcert"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const maxClearText = 16 << 20 // it is held in memory; the Release file of all Debian has 150 KiB

// errDryRun stops a signature when its digest is known.
var errDryRun = errors.New("a dry run signs nothing")

func pgpCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "pgp", Short: "Create OpenPGP signatures with an RSA key, for Debian and RPM packages",
		Long: "Each version of an RSA key can act as an OpenPGP key that works with gpgv, apt, debsig-verify and rpm. If a signature " +
			"needs approval, these commands wait for it; use --timeout to limit the wait. " +
			"See conclave help sign-deb and conclave help sign-rpm.",
	}
	c.AddCommand(pgpKey(e), pgpKeyring(e), pgpSign(e))
	return c
}

func pgpKey(e *cli.Env) *cobra.Command {
	var userID string
	c := pgpSigning(e, "key", "Create the OpenPGP public key for verifiers; this uses one signature", &userID,
		func(_ *cobra.Command, k openPGPKey) ([]byte, error) {
			if err := checkUserID(userID); err != nil {
				return nil, err
			}
			return k.Export(userID)
		})
	c.Example = "  conclave pgp key release/app --user-id 'Example <release@example.com>' --out example.asc"
	c.Flags().Lookup("version").Usage = "any active or pre-active version of the key; 0 means the primary version"
	userIDFlag(c, &userID)
	return c
}

func userIDFlag(c *cobra.Command, userID *string) {
	c.Flags().StringVar(userID, "user-id", "", "`text` that verifiers show: NAME <ADDRESS>")
	cli.Required(c, "user-id")
}

func checkUserID(userID string) error {
	if pgpcert.ValidUserID(userID) {
		return nil
	}
	return cli.BadArgument(fmt.Sprintf("--user-id must be one line of 1 to %d bytes", pgpcert.MaxUserID),
		"--user-id 'Example releases <release@example.com>'")
}

func pgpSign(e *cli.Env) *cobra.Command {
	var in string
	var clearText, binary bool
	var seconds uint32
	c := pgpSigning(e, "sign", "Create a detached signature of a file, or clearsign a text", new(""), func(
		cmd *cobra.Command, k openPGPKey,
	) ([]byte, error) {
		out, _ := cmd.Flags().GetString("out")
		if binary && out == cli.StandardStream && e.Structured() {
			return nil, cli.BadArgument("a binary signature cannot be part of structured output", "--out FILE")
		}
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
		if binary {
			return k.Binary(src, at)
		}
		return k.Detached(src, at)
	})
	c.Example = `  conclave pgp sign release/app app.tar --out app.tar.asc
  conclave pgp sign release/app Release --clear --out InRelease`
	fileArg(c, &in)
	c.Flags().BoolVar(&clearText, "clear", false, "write the text with its signature below it, as for InRelease")
	c.Flags().BoolVar(&binary, "binary", false, "write the detached signature without ASCII armor, as rpmsign needs it")
	c.MarkFlagsMutuallyExclusive("binary", "clear")
	c.Flags().Uint32Var(&seconds, "time", 0, "signature time, in Unix `seconds` as printed by date +%s (default: now)")
	return c
}

// pgpSigning is a command that makes one signature with a version of a key, and writes what form makes of it.
// userID is empty unless that is the version's self-signature.
func pgpSigning(e *cli.Env, use, short string, userID *string, form func(*cobra.Command, openPGPKey) ([]byte, error)) *cobra.Command {
	var out string
	var version uint32
	var dryRun bool
	c := keyArg(e, use, short, func(cmd *cobra.Command, c *client.Client, name string) error {
		v, err := pgpVersionOf(cmd, c, name, version)
		if err != nil {
			return err
		}
		var digest string
		k := v.key
		k.Sign = func(sum []byte) ([]byte, error) {
			if digest = hex.EncodeToString(sum); dryRun {
				return nil, errDryRun
			}
			return signApproved(e, cmd, c, v.request(sum, *userID), sum)
		}
		armored, err := form(cmd, k)
		o := cli.Object{}.With("key", name).With("version", v.number).With("fingerprint", k.Fingerprint()).With("digest", digest)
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

// signApproved signs, and waits for an approval if the key's class needs one.
func signApproved(e *cli.Env, cmd *cobra.Command, c *client.Client, req *vaultpb.SignRequest, digest []byte) ([]byte, error) {
	reply, err := c.SignApproved(cmd.Context(), req, fsm.RequestLife, func(_ string, why error) {
		e.Say("waiting with digest %x: %v", digest, why)
	})
	return reply.GetSignature(), err
}

// pgpVersion is a key version that acts as an OpenPGP key.
type pgpVersion struct {
	name   string
	number uint32
	state  client.KeyState
	key    openPGPKey // without Sign
}

// request asks for the signature of a digest. userID is empty unless the digest is that of the version's self-signature.
// An active version signs that digest like any other.
func (v pgpVersion) request(digest []byte, userID string) *vaultpb.SignRequest {
	if userID != "" && v.state == client.KeyPreActive {
		message := pgpcert.Message(v.key.Public, v.key.Created, userID)
		return &vaultpb.SignRequest{Name: v.name, Version: v.number, Scheme: pgpcert.Scheme, Data: message}
	}
	return &vaultpb.SignRequest{Name: v.name, Version: v.number, Scheme: "rsa-pkcs1-sha256", Prehashed: true, Data: digest}
}

// pgpCapableKey reads a key, and refuses one that cannot make OpenPGP signatures.
func pgpCapableKey(cmd *cobra.Command, c *client.Client, name string) (*vaultpb.Key, error) {
	reply, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	key := reply.GetKey()
	if a := key.GetAlgorithm(); !strings.HasPrefix(a, "rsa-") || strings.HasSuffix(a, "-oaep") {
		return nil,
			cli.BadArgument(fmt.Sprintf("key %s is for %s, but Conclave needs an RSA key for OpenPGP signatures", key.GetName(), a),
				"conclave key create NAME --algorithm rsa-3072")
	}
	return key, nil
}

// pgpVersionOf reads the public key of a version; 0 is the primary one.
func pgpVersionOf(cmd *cobra.Command, c *client.Client, name string, number uint32) (pgpVersion, error) {
	key, err := pgpCapableKey(cmd, c, name)
	if err != nil {
		return pgpVersion{}, err
	}
	number = cmp.Or(number, key.GetPrimaryVersion())
	half, err := c.GetPublicKey(cmd.Context(), &vaultpb.GetPublicKeyRequest{Name: name, Version: number})
	if err != nil {
		return pgpVersion{}, err
	}
	der, _ := cli.PublicKeyOf([]byte(half.GetPem()))
	parsed, _ := x509.ParsePKIXPublicKey(der)
	public, isRSA := parsed.(*rsa.PublicKey)
	i := slices.IndexFunc(key.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetVersion() == number })
	if !isRSA || i < 0 {
		return pgpVersion{},
			kind.New(kind.Internal, fmt.Sprintf("the node returned no RSA key for version %d of %s", number, key.GetName()), nil)
	}
	v := key.GetVersions()[i]
	return pgpVersion{
		name: name, number: number, state: client.KeyState(v.GetState()),
		key: openPGPKey{Public: public, Created: v.GetCreatedAt().AsTime()},
	}, nil
}
