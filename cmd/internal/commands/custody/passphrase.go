package custody

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// IdentityFlag is the flag by which a command takes a custodian's identity, with those for its passphrase.
type IdentityFlag struct {
	path   string
	phrase passphraseFlags
}

// Register adds the flags to a command.
func (f *IdentityFlag) Register(cmd *cobra.Command, usage string) {
	cmd.Flags().StringVar(&f.path, "identity", "", usage)
	f.phrase.register(cmd)
}

// Open opens the identity; nil if none was given. The caller wipes it.
func (f *IdentityFlag) Open(env Env) (*custodian.Holder, error) {
	if f.path == "" {
		if f.phrase.given() {
			return nil, badUsage("a passphrase is given, but no identity that it could open; add --identity FILE, or omit the passphrase")
		}
		return nil, nil
	}
	return f.phrase.openOne(env, f.path)
}

// Approver gives a command the flags by which a custodian signs requests, and returns what opens his identity. The key is nil if none was given.
func Approver(env Env, cmd *cobra.Command) func() (name string, key crypto.Signer, wipe func(), err error) {
	var identity IdentityFlag
	identity.Register(cmd, "act as the custodian with this identity `file`")
	return func() (string, crypto.Signer, func(), error) {
		h, err := identity.Open(env)
		if h == nil {
			return "", nil, nil, err
		}
		return string(h.Name()), h.Signer(), h.Wipe, nil
	}
}

// maxPassphraseBytes is far above what people type and what generators make.
const maxPassphraseBytes = 1024

// passphraseFlags say where a passphrase comes from. It is never an argument or in the environment: other processes see those.
type passphraseFlags struct {
	file string
	fd   int
	cmd  *cobra.Command // whose context ends the waiting for the descriptor

	none      bool // a new identity is to have no passphrase
	legacy    bool // the file is read with textfile.LegacySecret
	ambiguous bool // the file that was read has another passphrase if legacy is set
}

const noDescriptor = -1

func (f *passphraseFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "passphrase-file", "", "`file` (mode 0600) with the passphrase of the identity")
	cmd.Flags().IntVar(&f.fd, "passphrase-fd", noDescriptor, "file `descriptor` from which the passphrase is read")
	cmd.MarkFlagsMutuallyExclusive("passphrase-file", "passphrase-fd")
	f.cmd = cmd
}

// registerNew is register for a command that creates an identity.
func (f *passphraseFlags) registerNew(cmd *cobra.Command) {
	f.register(cmd)
	cmd.Flags().BoolVar(&f.none, "no-passphrase", false,
		"write the new identity unencrypted, so that anyone who reads the file has your share")
	cmd.MarkFlagsMutuallyExclusive("passphrase-file", "passphrase-fd", "no-passphrase")
}

// checkChoice refuses to create an identity if nobody has chosen how to protect it, and nobody can be asked.
func (f *passphraseFlags) checkChoice(cmd *cobra.Command) error {
	if f.given() || f.none || interactive(cmd) {
		return nil
	}
	return badUsage("a new identity needs a passphrase, and without a terminal, or with --batch, nobody can be asked for one: give " +
		"--passphrase-file or --passphrase-fd. With --no-passphrase, anyone who reads the file has your share")
}

func (f *passphraseFlags) given() bool { return f.file != "" || f.fd != noDescriptor }

// read returns the passphrase of the flags. Line ends after it are not part of it. The caller wipes it.
func (f *passphraseFlags) read() ([]byte, error) {
	content, err := f.content()
	if err != nil {
		return nil, fmt.Errorf("reading the passphrase: %w", err)
	}
	decode := textfile.LegacySecret
	if !f.legacy {
		decode, f.ambiguous = textfile.Secret, textfile.IsAmbiguous(content)
	}
	phrase := decode(content)
	if len(phrase) == 0 {
		return nil, badUsage("the passphrase is empty")
	}
	return phrase, nil
}

func (f *passphraseFlags) content() ([]byte, error) {
	if f.file != "" {
		return wholefile.ReadPrivate(f.file, maxPassphraseBytes)
	}
	if f.fd < 0 {
		return nil, badUsage("--passphrase-fd %d is not a file descriptor", f.fd)
	}
	content, err := terminal.Await(f.cmd.Context(), func() ([]byte, error) {
		d, err := system.Inherited(f.fd, "passphrase")
		if err != nil {
			return nil, badUsage("--passphrase-fd: %v", err)
		}
		defer d.Close()
		return io.ReadAll(io.LimitReader(d, maxPassphraseBytes+1))
	})
	if err == nil && len(content) > maxPassphraseBytes {
		clear(content)
		err = badUsage("a passphrase can have at most %d bytes", maxPassphraseBytes)
	}
	return content, err
}

// source returns a function that yields a fresh copy of the passphrase for each identity: the flags' one is read once, since a
// descriptor gives it only once. wipe ends it.
func (f *passphraseFlags) source(env Env, path func() string) (ask func() ([]byte, error), wipe func()) {
	var kept []byte
	ask = func() ([]byte, error) {
		if !f.given() {
			phrase, err := env.Prompt(f.cmd.Context(), "passphrase of "+path())
			if err == nil {
				_, _ = fmt.Fprintf(env.Stderr(), "Opening %s…\n", path()) // it takes seconds, and silence makes people type again
			}
			return phrase, err
		}
		if kept == nil {
			phrase, err := f.read()
			if err != nil {
				return nil, err
			}
			kept = phrase
		}
		return bytes.Clone(kept), nil
	}
	return ask, func() { clear(kept) }
}

// maxTries is how often a person is asked for one thing.
const maxTries = 5

// open reads an identity with the passphrase of ask. A person who has mistyped it is asked again.
func (f *passphraseFlags) open(env Env, path string, ask func() ([]byte, error)) (*custodian.Holder, error) {
	for try := 1; ; try++ {
		h, err := custodian.OpenHolder(path, ask)
		if f.ambiguous && errors.Is(err, ceremony.ErrPassphrase) {
			return nil, fmt.Errorf("%w. Release 1.0.0-rc.1 and earlier read this passphrase file differently. If one of them encrypted the "+
				"identity, set its passphrase again: %s", err,
				suggest.Command("conclave custodian passphrase %s --legacy-encoding --passphrase-file %s", path, cmp.Or(f.file, "FILE")))
		}
		if f.given() || try == maxTries || !errors.Is(err, ceremony.ErrPassphrase) {
			return h, err
		}
		warn(env.Stderr(), "That passphrase does not open %s. Check Caps Lock and try again.", path)
	}
}

// openOne is open for a command that needs a single identity.
func (f *passphraseFlags) openOne(env Env, path string) (*custodian.Holder, error) {
	harden.Holder(env.Stderr())
	ask, wipe := f.source(env, func() string { return path })
	defer wipe()
	return f.open(env, path, ask)
}

// choose gets the passphrase for a new identity: from the flags, from a person at the terminal, or none. One that is easy to guess is refused.
func (f *passphraseFlags) choose(cmd *cobra.Command, env Env) ([]byte, error) {
	if f.given() {
		phrase, err := f.read()
		if err != nil {
			return nil, err
		}
		return phrase, cmp.Or(checkTypable(phrase), hardToGuess(phrase))
	}
	if f.none || !interactive(cmd) {
		return nil, nil
	}
	for try := 1; ; try++ {
		phrase, slip, err := typedTwice(cmd.Context(), env)
		if slip == nil || err != nil {
			return phrase, err
		}
		if clear(phrase); try == maxTries {
			return nil, badUsage("%v; nothing was written", slip)
		}
		warn(env.Stderr(), "Not yet: %v.", slip)
	}
}

// typedTwice asks for a new passphrase. slip is what a person can do better.
func typedTwice(ctx context.Context, env Env) (phrase []byte, slip, err error) {
	phrase, err = env.Prompt(ctx, "Choose a passphrase, "+strength.Rule+". You will not see what you type")
	if err == nil && len(phrase) == 0 {
		err = confirm(env)(ctx, "You typed nothing. Without a passphrase, anyone who reads the file holds your share. Do you really want none?")
		if errors.Is(err, custodian.SaidNo{}) {
			return nil, errors.New("there is no passphrase yet"), nil
		}
	}
	if err != nil || len(phrase) == 0 {
		return nil, nil, err
	}
	if slip = strength.Check("the passphrase", phrase); slip != nil {
		return phrase, slip, nil
	}
	again, err := env.Prompt(ctx, "The same again")
	defer clear(again)
	if err == nil && !bytes.Equal(phrase, again) {
		slip = errors.New("the two passphrases differ")
	}
	return phrase, slip, err
}

// checkTypable refuses a new passphrase that nobody could type at the prompt, so that the identity does not depend on one file's bytes.
func checkTypable(phrase []byte) error {
	if bytes.ContainsFunc(phrase, func(c rune) bool { return c == 0 || c == utf8.RuneError }) {
		return badUsage("the new passphrase is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8. Nothing was written")
	}
	return nil
}

func hardToGuess(phrase []byte) error {
	if err := strength.Check("the passphrase", phrase); err != nil {
		return badUsage("%v; nothing was written", err)
	}
	return nil
}
