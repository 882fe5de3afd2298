package keys

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// insteadMAC is what to do with an input that is too large.
const insteadMAC = "MAC a digest of the file: openssl dgst -sha256 -binary FILE | conclave mac NAME --in -"

// signed are the flags that say what is, or was, signed.
type signed struct {
	in  string
	key client.SignatureKey
}

func (s *signed) flags(c *cobra.Command) {
	fileArg(c, &s.in)
	f := c.Flags()
	f.BoolVar(&s.key.Digest, "raw-digest", false, "the input is the raw digest of the message, computed with the scheme's hash function")
	f.BoolVar(&s.key.Prehash, "prehash", false, "take the input's SHA-512 digest as the message; ed25519 and ml-dsa need this above 1 MiB")
	f.StringVar(&s.key.Scheme, "scheme", "", "signature scheme (default: the usual one for the key's algorithm)")
	f.StringVar((*string)(&s.key.Format), "format", "", "signature format: der (the default), raw (r and s of ECDSA), jws or jws-detached")
	cli.Complete(c, "scheme", schemes()...)
	cli.Complete(c, "format", string(client.DER), string(client.Raw), string(client.JWS), string(client.DetachedJWS))
}

func schemes() []string {
	var all []string
	for _, a := range hsm.Algorithms() {
		for _, s := range a.Schemes() {
			if !slices.Contains(all, string(s)) {
				all = append(all, string(s))
			}
		}
	}
	return all
}

func inFlag(c *cobra.Command, in *string) {
	c.Flags().StringVar(in, "in", cli.StandardStream, "input `file`; - is stdin")
}

// open returns the input, and what closes it.
func (s *signed) open(e *cli.Env) (io.Reader, func(), error) {
	if !s.key.Digest {
		in, err := cli.OpenInput(e.Ctx, e, s.in)
		return in, in.Close, err
	}
	data, err := e.ReadInput(s.in, cli.MaxMessage, "leave out --raw-digest")
	if err == nil && !slices.Contains(cli.DigestSizes, len(data)) { // which of them fits is the key's and the node's to say
		err = cli.BadArgument(fmt.Sprintf("--raw-digest needs the 32, 48 or 64 raw bytes of a SHA-256, SHA-384 or SHA-512 digest, the input has %d", len(data)),
			"openssl dgst -sha256 -binary FILE   (not its hexadecimal form)")
	}
	return bytes.NewReader(data), func() {}, err
}

func signCommand(e *cli.Env) *cobra.Command {
	var what signed
	var out string
	c := keyArg(e, "sign", "Sign a message, a file of any size, or a digest", func(cmd *cobra.Command, c *client.Client, name string) error {
		if err := cli.SpareInput(e, what.in, out, "signature", ".sig"); err != nil {
			return err
		}
		src, done, err := what.open(e)
		if err != nil {
			return err
		}
		what.key.Name = name
		reply, err := c.SignFile(cmd.Context(), src, what.key)
		done()
		switch token := string(reply.GetSignature()); {
		case err != nil:
			return cli.Interrupted(err)
		case what.key.Format.IsJWS() && (out == "" || out == cli.StandardStream): // it is text already
			if e.Structured() {
				return e.Print(cli.Message(reply.ProtoReflect()).Set("signature", token))
			}
			return e.WriteText(token + "\n")
		case out == "":
			return e.Print(reply)
		}
		return deliver(e, cmd, reply, "signature", reply.GetSignature(), out)
	})
	c.Example = `  conclave sign release --in app.tar --out app.sig
  conclave key public release >release.pem
  openssl dgst -sha256 -verify release.pem -signature app.sig app.tar`
	what.flags(c)
	rawFlag(c, &out, "signature")
	versionFlag(e, c, &what.key.Version, anyActive)
	return c
}

// rawFlag is for what other programs read from a file, and people as text.
func rawFlag(c *cobra.Command, out *string, what string) {
	c.Flags().StringVar(out, "out", "", "write the raw bytes of the "+what+" to this `file`, as openssl reads them; - is stdout")
}

// anyActive tells which versions make something new.
const anyActive = "any active version of the key; 0 means the primary version"

func verifyCommand(e *cli.Env) *cobra.Command {
	var what signed
	var text, file, payloadOut string
	c := keyArg(e, "verify", "Verify a signature; exit code 9 if it is not valid", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		what.key.Name = name
		signature := []byte(text)
		switch {
		case payloadOut != "" && what.key.Format != client.JWS:
			err = cli.BadArgument("--payload-out needs --format jws: no other format contains the message", "")
		case file == cli.StandardStream && what.in == cli.StandardStream && payloadOut == "":
			err = cli.BadArgument("the signature and the message cannot both come from stdin", "")
		case file != "":
			if signature, err = e.ReadInput(file, cli.MaxMessage, ""); bytes.Contains(signature, []byte("\nalgorithm  ")) {
				err = cli.BadArgument(file+" holds the human-readable output of sign, not the signature itself",
					suggest.Command("conclave sign %s --out FILE", name))
			}
			if what.key.Format.IsJWS() {
				signature = textfile.Unmarked(signature)
			} else {
				signature = textfile.Signature(signature)
			}
		case !what.key.Format.IsJWS():
			signature, err = cli.DecodeBase64("signature", text)
		}
		if err != nil {
			return err
		}
		if payloadOut != "" {
			payload, reply, err := c.VerifyJWS(cmd.Context(), signature, what.key)
			switch {
			case err != nil && e.Structured():
				return e.Verdict(reply, err)
			case err != nil: // stdout may be for the payload
				return err
			case reply.GetWarning() != "":
				e.Say("warning: %s", reply.GetWarning())
			}
			if payloadOut == cli.StandardStream && e.Structured() {
				return e.Print(cli.Message(reply.ProtoReflect()).With("payload", base64.StdEncoding.EncodeToString(payload)))
			}
			return deliver(e, cmd, reply, "payload", payload, payloadOut)
		}
		src, done, err := what.open(e)
		if err != nil {
			return err
		}
		reply, err := c.VerifyFile(cmd.Context(), src, signature, what.key)
		done()
		return e.Verdict(reply, cli.Interrupted(err))
	})
	what.flags(c)
	c.Flags().StringVar(&text, "signature", "", "the signature in `base64`, or a JWS, as printed by sign")
	c.Flags().StringVar(&file, "signature-file", "", "`file` with the signature, as sign --out writes it")
	c.Flags().StringVar(&payloadOut, "payload-out", "", "read no input: verify the message inside the JWS, and write it to this `file`; - is stdout")
	versionFlag(e, c, &what.key.Version, "key version; 0 accepts any version that verifies")
	strictFlag(c, &what.key.Strict)
	c.Flags().StringVar(&what.key.Reason, "reason", "",
		"accept a signature of a compromised, suspended or locked-down version, and record this reason in the usage log")
	c.MarkFlagsOneRequired("signature", "signature-file")
	c.MarkFlagsMutuallyExclusive("signature", "signature-file")
	c.MarkFlagsMutuallyExclusive("in", "payload-out")
	return c
}

func macCommand(e *cli.Env) *cobra.Command {
	var in, out string
	var version uint32
	c := keyArg(e, "mac", "Compute a message authentication code (MAC)", func(cmd *cobra.Command, c *client.Client, name string) error {
		if err := cli.SpareInput(e, in, out, "MAC", ".mac"); err != nil {
			return err
		}
		data, err := e.ReadInput(in, cli.MaxMessage, insteadMAC)
		if err != nil {
			return err
		}
		reply, err := c.Mac(cmd.Context(), &vaultpb.MacRequest{Name: name, Data: data, Version: version})
		if err != nil || out == "" {
			return e.Show(reply, err)
		}
		return deliver(e, cmd, reply, "mac", reply.GetMac(), out)
	})
	inFlag(c, &in)
	rawFlag(c, &out, "MAC")
	versionFlag(e, c, &version, anyActive)
	return c
}

func verifyMacCommand(e *cli.Env) *cobra.Command {
	var in, mac string
	req := &vaultpb.VerifyMacRequest{}
	c := keyArg(e, "verify-mac", "Verify a MAC; exit code 9 if it is not valid", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if req.Mac, err = cli.DecodeBase64("mac", mac); err != nil {
			return err
		}
		if req.Data, err = e.ReadInput(in, cli.MaxMessage, insteadMAC); err != nil {
			return err
		}
		req.Name = name
		return e.Verdict(c.VerifyMac(cmd.Context(), req))
	})
	inFlag(c, &in)
	c.Flags().StringVar(&mac, "mac", "", "the MAC in `base64`, as printed by mac")
	reasonFlag(c, &req.Reason)
	versionFlag(e, c, &req.Version, "key version; 0 accepts any version that verifies")
	strictFlag(c, &req.Strict)
	cli.Required(c, "mac")
	return c
}

func strictFlag(c *cobra.Command, strict *bool) {
	c.Flags().BoolVar(strict, "strict", false,
		"turn a warning, such as that the version is destroyed or held, into exit code 8")
}

func contextFlag(c *cobra.Command, context *[]string) {
	c.Flags().StringArrayVar(context, "context", nil,
		"encryption context as `name=value`, repeatable; decryption needs the same context, which is neither stored nor secret")
}

// reasonFlag is for what opens with a key that is out of use.
func reasonFlag(c *cobra.Command, reason *string) {
	c.Flags().StringVar(reason, "reason", "",
		"reason to record in the log; required for a version that is compromised or past its recipient period (administrators only), or "+
			"suspended (if its class allows decryption)")
}

func dataKeyCommand(e *cli.Env) *cobra.Command {
	var pairs []string
	var version uint32
	var key, ciphertext string
	c := keyArg(e, "datakey", "Generate a data key, in plaintext and encrypted under the named key", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if err := newHalves(e, ciphertext, key); err != nil {
			return err
		}
		context, err := cli.ContextOf(pairs)
		if err != nil {
			return err
		}
		reply, err := c.GenerateDataKey(cmd.Context(), &vaultpb.GenerateDataKeyRequest{Name: name, Context: context, Version: version})
		if err != nil {
			return err
		}
		defer clear(reply.GetPlaintext())
		return printFiles(e, reply, []outputFile{{ciphertext, "ciphertext", "out", reply.GetCiphertext()}, {key, "plaintext", "key_out", reply.GetPlaintext()}})
	})
	c.Long = c.Short + ".\n\n" +
		"Use this if you need your own file format; conclave encrypt already handles files of any size. Your program encrypts with the " +
		"32-byte key, for example using AES-256-GCM. Store the encrypted key with the file, and delete the plaintext key.\n\n" +
		"  conclave datakey files --key-out video.key --out video.key.enc\n" +
		"  conclave decrypt files --in video.key.enc --out video.key     # later\n\n" +
		"Each call generates a different key, so take both forms from the same call."
	c.Flags().StringVar(&ciphertext, "out", "", "write the raw encrypted key to this `file`, for conclave decrypt, instead of printing it")
	c.Flags().StringVar(&key, "key-out", "", "write the 32-byte plaintext key to this `file`, readable only by you, instead of printing it")
	contextFlag(c, &pairs)
	versionFlag(e, c, &version, anyActive)
	return c
}

// deliver hands out the result of a cipher: raw bytes to a file or stdout. Where the object is asked for, the bytes are in
// it in base64, unless they went to a file: then it names the file instead.
func deliver(e *cli.Env, cmd *cobra.Command, reply proto.Message, field string, data []byte, out string) error {
	if out == cli.StandardStream && !e.Structured() {
		return e.WriteOutput(out, data)
	}
	if out == cli.StandardStream {
		return e.Print(reply)
	}
	if err := e.WriteOutput(out, data); err != nil {
		return err
	}
	return written(e, cli.Message(reply.ProtoReflect()).Without(field), int64(len(data)), out)
}

// written reports a result that went to the file out.
func written(e *cli.Env, o cli.Object, size int64, out string) error {
	if e.Structured() {
		return e.Print(o.With("out", out))
	}
	e.Say("%d bytes written to %s (key %s, version %v, node %s)", size, out, o.Get("key"), o.Get("version"), o.Get("node"))
	return nil
}

// maxEncapsulated bounds a KEM's ciphertext: that of ml-kem-768 has 1088 bytes.
const maxEncapsulated = 64 << 10

// outFlag is for results that are secrets.
func outFlag(c *cobra.Command, out *string) {
	c.Flags().StringVar(out, "out", cli.StandardStream, "output `file`, replaced atomically and readable only by you; - is stdout")
}

func agreeCommand(e *cli.Env) *cobra.Command {
	var peer, out string
	req := &vaultpb.AgreeRequest{}
	c := keyArg(e, "agree", "Agree on a shared secret with a peer's public key (ECDH)", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if err := cli.SpareInput(e, peer, out, "secret", ".secret"); err != nil {
			return err
		}
		if req.Peer, err = cli.ReadPublicKey(e, peer, "the peer's"); err != nil {
			return err
		}
		req.Name = name
		reply, err := c.Agree(cmd.Context(), req)
		if err != nil {
			return err
		}
		defer clear(reply.GetSecret())
		return deliver(e, cmd, reply, "secret", reply.GetSecret(), out)
	})
	c.Long = c.Short + ".\n\n" +
		"The result is the raw shared secret (Z in SP 800-56A), not a key. Pass it through your protocol's key derivation function, " +
		"together with both public keys.\n" +
		"The peer computes the same secret from its private key and the output of conclave key public NAME.\n\n" +
		"Grants and logs call this action derive."
	c.Flags().StringVar(&peer, "peer", "", "`file` with the peer's public key on the same curve: SubjectPublicKeyInfo, PEM or DER; - is stdin")
	outFlag(c, &out)
	versionFlag(e, c, &req.Version, "an active or deactivated version; 0 means the primary version")
	reasonFlag(c, &req.Reason)
	cli.Required(c, "peer")
	return c
}

// versionFlag names a version of the key, where its input does not.
func versionFlag(e *cli.Env, c *cobra.Command, version *uint32, usage string) {
	c.Flags().Var(cli.VersionNumber{Into: version}, "version", usage)
	e.CompleteFlag(c, "version", cli.KeyVersions)
}

// outputFile is a field of a reply that goes raw to a file, if that has a path.
type outputFile struct {
	path, field, as string
	data            []byte
}

// newFiles refuses paths at which there is a file: it may be the only copy of an encrypted key, and without that all is lost that was encrypted with the key. Devices and pipes are written to.
func newFiles(paths ...string) error {
	for i, path := range paths {
		info, err := os.Stat(path)
		switch {
		case path == "" || err == nil && !info.Mode().IsRegular():
		case err == nil:
			return cli.NotWritten(path, fs.ErrExist)
		case slices.ContainsFunc(paths[:i], func(other string) bool { return cli.SameFile(other, path) }):
			return cli.BadArgument(path+" is named twice; each output needs its own file", "")
		}
	}
	return nil
}

// newHalves checks where an encrypted key and that key in clear go. Raw bytes have stdout to themselves, so the other half then needs a file.
func newHalves(e *cli.Env, ciphertext, key string) error {
	if ciphertext+key == cli.StandardStream && !e.Structured() {
		return cli.BadArgument("one output is written raw to stdout, so the other needs a file", "both --out and --key-out")
	}
	return newFiles(ciphertext, key)
}

// printFiles writes what goes to files, and prints the rest of a reply with their names. Encrypted keys come first: of a key in clear nothing is left without them.
func printFiles(e *cli.Env, reply proto.Message, files []outputFile) error {
	o := cli.Message(reply.ProtoReflect())
	raw := false
	for _, f := range files {
		if f.path == "" || f.path == cli.StandardStream && e.Structured() { // it stays in the object
			continue
		}
		if err := e.WriteOutput(f.path, f.data); err != nil {
			return err
		}
		o, raw = o.Without(f.field).With(f.as, f.path), raw || f.path == cli.StandardStream
	}
	if raw { // whoever reads stdout would take more for a part of the key
		e.Say("key %s, version %v, node %s", o.Get("key"), o.Get("version"), o.Get("node"))
		return nil
	}
	return e.Print(o)
}

func encapsulateCommand(e *cli.Env) *cobra.Command {
	var ciphertext, key string
	var version uint32
	c := keyArg(e, "encapsulate", "Generate a shared key and its ciphertext for the holder of a KEM key", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		if err := newHalves(e, ciphertext, key); err != nil {
			return err
		}
		reply, err := c.Encapsulate(cmd.Context(), &vaultpb.EncapsulateRequest{Name: name, Version: version})
		if err != nil {
			return err
		}
		defer clear(reply.GetSharedKey())
		return printFiles(e, reply, []outputFile{{ciphertext, "ciphertext", "out", reply.GetCiphertext()}, {key, "shared_key", "key_out", reply.GetSharedKey()}})
	})
	c.Long = c.Short + ".\n\n" +
		"Encapsulation needs only the public key, so anyone who has it (conclave key public NAME) can do the same elsewhere. The ciphertext " +
		"does not identify the key or version. Store the version with it, for conclave decapsulate NAME --version N."
	versionFlag(e, c, &version, anyActive)
	c.Flags().StringVar(&ciphertext, "out", "", "write the raw ciphertext to this `file` instead of printing it")
	c.Flags().StringVar(&key, "key-out", "", "write the raw shared key to this `file`, readable only by you, instead of printing it")
	return c
}

func decapsulateCommand(e *cli.Env) *cobra.Command {
	var in, out string
	req := &vaultpb.DecapsulateRequest{}
	c := keyArg(e, "decapsulate", "Recover the shared key from a KEM ciphertext made by encapsulate", func(
		cmd *cobra.Command, c *client.Client, name string,
	) (err error) {
		if err := cli.SpareInput(e, in, out, "shared key", ".key"); err != nil {
			return err
		}
		if req.Ciphertext, err = e.ReadInput(in, maxEncapsulated, ""); err != nil {
			return err
		}
		req.Name = name
		reply, err := c.Decapsulate(cmd.Context(), req)
		if err != nil {
			return err
		}
		defer clear(reply.GetSharedKey())
		return deliver(e, cmd, reply, "shared_key", reply.GetSharedKey(), out)
	})
	c.Long = c.Short + ".\n\n" +
		"A ciphertext that was changed, or was made for another version, yields a different key instead of an error (FIPS 203). You find " +
		"out whether the shared key is correct when you decrypt data with it."
	inFlag(c, &in)
	outFlag(c, &out)
	versionFlag(e, c, &req.Version, "key version, as printed by encapsulate")
	cli.Required(c, "version")
	reasonFlag(c, &req.Reason)
	return c
}
