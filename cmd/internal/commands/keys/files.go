package keys

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fileArg lets a command of one key take its input as a second argument, in place of --in.
func fileArg(c *cobra.Command, in *string) {
	inFlag(c, in)
	c.Use += " [FILE]"
	c.Args = cobra.MatchAll(cobra.RangeArgs(1, 2), func(c *cobra.Command, args []string) error {
		switch {
		case len(args) == 1:
			return nil
		case c.Flags().Changed("in"):
			return errors.New("the input is named twice: give FILE or --in")
		}
		return c.Flags().Set("in", args[1])
	})
	names := c.ValidArgsFunction
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 1 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return names(c, args, typed)
	}
}

func encryptCommand(e *cli.Env) *cobra.Command {
	var key client.FileKey
	var envelope bool
	c := cipherCommand(e, "encrypt", "Encrypt a message or a file of any size", "ciphertext", &key,
		func(c *client.Client, ctx context.Context, dst io.Writer, src io.Reader, key client.FileKey) (*vaultpb.EncryptReply, error) {
			if envelope {
				return c.EncryptFile(ctx, dst, src, key)
			}
			head, err := io.ReadAll(io.LimitReader(src, cli.MaxMessage+1))
			defer clear(head)
			if err != nil {
				return nil, err
			}
			if len(head) > cli.MaxMessage {
				return c.EncryptFile(ctx, dst, io.MultiReader(bytes.NewReader(head), src), key)
			}
			reply, err := c.Encrypt(ctx, &vaultpb.EncryptRequest{Name: key.Name, Plaintext: head, Context: key.Context, Version: key.Version})
			if err == nil {
				_, err = dst.Write(reply.GetCiphertext())
			}
			return reply, err
		})
	c.Long = c.Short + `.

A node encrypts up to 1 MiB itself. A larger input is encrypted on this machine, with a data key from the cluster: see conclave help files.

A key for rsa-2048-oaep, rsa-3072-oaep or rsa-4096-oaep encrypts only up to 190, 318 or 446 bytes: enough for another key.`
	c.Flags().BoolVar(&envelope, "envelope", false, "encrypt on this machine with a data key, however small the input is")
	versionFlag(e, c, &key.Version, anyActive)
	return c
}

func decryptCommand(e *cli.Env) *cobra.Command {
	var key client.FileKey
	c := cipherCommand(e, "decrypt", "Decrypt; exit code 9 if the ciphertext or the context was changed", "plaintext", &key,
		inAnyEncoding((*client.Client).DecryptFile))
	c.Long = "Decrypt the output of conclave encrypt or, with an RSA key, data that any program encrypted with the public key. Exit code " +
		"9 means that the ciphertext was changed or the context does not match.\n\n" +
		"It also reads vault:vN:… from Vault's API. Give that API's context as --context context=BASE64.\n\n" +
		"The --out file is written only if the whole input verifies. A pipe receives each chunk as soon as that chunk verifies, so check " +
		"the exit code."
	reasonFlag(c, &key.Reason)
	versionFlag(e, c, &key.Version, "version of an rsa-*-oaep key; 0 tries all. Other ciphertexts include their key version")
	return c
}

func rewrapCommand(e *cli.Env) *cobra.Command {
	var key client.FileKey
	c := cipherCommand(e, "rewrap", "Re-encrypt a ciphertext under the primary version of its key", "ciphertext", &key,
		inAnyEncoding((*client.Client).RewrapFile))
	c.Long = "Re-encrypt a ciphertext of an AES-GCM key under the primary version. The plaintext does not leave the node.\n\n" +
		"For a large file, only the data key is re-encrypted; the rest is copied without being checked. --out may be the input file."
	reasonFlag(c, &key.Reason)
	return c
}

type cipherFunc[R proto.Message] = func(*client.Client, context.Context, io.Writer, io.Reader, client.FileKey) (R, error)

// inAnyEncoding converts a ciphertext of Vault's API to UTF-8 first. It is text, which PowerShell saves as UTF-16.
func inAnyEncoding[R proto.Message](crypt cipherFunc[R]) cipherFunc[R] {
	return func(c *client.Client, ctx context.Context, dst io.Writer, src io.Reader, key client.FileKey) (none R, _ error) {
		const prefixRoom, textRoom = 64, 8 * cli.MaxCiphertext
		head, err := io.ReadAll(io.LimitReader(src, prefixRoom))
		if err != nil {
			return none, err
		}
		whole := io.Reader(bytes.NewReader(head))
		if len(head) == prefixRoom { // a terminal reports its end only once
			whole = io.MultiReader(whole, src)
		}
		if vaulttext.HasPrefix(textfile.Unmarked(head)) {
			text, err := io.ReadAll(io.LimitReader(whole, textRoom))
			if err != nil {
				return none, err
			}
			whole = bytes.NewReader(textfile.Unmarked(text))
		}
		return crypt(c, ctx, dst, whole, key)
	}
}

// cipherCommand streams its input through crypt: to a file, to stdout, or into the named field of the printed object.
func cipherCommand[R proto.Message](e *cli.Env, use, short, field string, key *client.FileKey, crypt cipherFunc[R]) *cobra.Command {
	var in, out string
	var pairs []string
	c := keyArg(e, use, short, func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		key.Name = name
		if key.Context, err = cli.ContextOf(pairs); err != nil {
			return err
		}
		ctx := cmd.Context()
		if out != cli.StandardStream && !signal.Ignored(syscall.SIGHUP) { // a lost terminal must not leave half a plaintext behind
			var stop func()
			ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
			defer stop()
		}
		src, err := cli.OpenInput(ctx, e, in)
		if err != nil {
			return err
		}
		defer src.Close()
		if out == cli.StandardStream && cli.OneFile(e, in, out) {
			return cli.BadArgument("the output is redirected to the input file, which would cause an endless loop", "--out FILE")
		}
		if out == cli.StandardStream && cli.IsTerminal(e.Deps.Stdout) {
			src.Progress.End()
		}
		var reply R
		var dst counter
		run := func(w io.Writer) (err error) {
			defer src.Progress.End()
			dst.to = w
			if reply, err = crypt(c, ctx, &dst, src, *key); err != nil {
				return cipherError{cli.Interrupted(err)}
			}
			src.Close() // the output may be the same file, which Windows does not replace while it is open
			if draft, ok := w.(*os.File); ok && use == "rewrap" && out != cli.StandardStream && cli.SameFile(in, out) {
				return wholefile.CopyOwner(draft, in)
			}
			return nil
		}
		var held fieldBuffer
		if out == cli.StandardStream && e.Structured() {
			err = run(&held)
			defer clear(held)
		} else {
			err = e.Stream(out, run)
		}
		if own, is := errors.AsType[cipherError](err); is {
			return own.error
		} else if err != nil {
			return err
		}
		o := cli.Message(reply.ProtoReflect())
		switch {
		case out != cli.StandardStream:
			return written(e, o.Without(field), dst.n, out)
		case e.Structured():
			return e.Print(o.Set(field, base64.StdEncoding.EncodeToString(held)))
		}
		return nil
	})
	fileArg(c, &in)
	outFlag(c, &out)
	contextFlag(c, &pairs)
	return c
}

// cipherError is reported as it is: a refusal by the cluster is no error of "writing FILE".
type cipherError struct{ error }

type counter struct {
	to io.Writer
	n  int64
}

// Write implements io.Writer.
func (c *counter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

// fieldBuffer holds a result that is printed inside an object.
type fieldBuffer []byte

// Write implements io.Writer.
func (f *fieldBuffer) Write(b []byte) (int, error) {
	if len(*f)+len(b) > cli.MaxCiphertext {
		return 0, cli.BadArgument("the result is larger than 1 MiB, which is too much for JSON or YAML", "--out FILE")
	}
	*f = append(*f, b...)
	return len(b), nil
}
