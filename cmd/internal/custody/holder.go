package custody

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/harden"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/pki"
	"github.com/conclave-vault/conclave/vault/textfile"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// Holder is a custodian's identity with the file in which it lives, and the passphrase to write it again. Whoever opened it calls
// Wipe.
type Holder struct {
	*ceremony.Identity
	path       string
	passphrase []byte
	insteadOf  string // node on which the cluster was to begin anew, as people know that it did not

	wiping sync.RWMutex // a TLS handshake can outlive its client, and still ask the signer
	wiped  bool
}

// OpenHolder reads an identity file. passphrase is asked only if the file is encrypted.
func OpenHolder(path string, passphrase func() ([]byte, error)) (*Holder, error) {
	h := &Holder{path: path}
	id, err := ceremony.LoadIdentity(path, func() ([]byte, error) {
		phrase, err := passphrase()
		h.passphrase = append([]byte(nil), phrase...)
		return phrase, err
	})
	if err != nil {
		clear(h.passphrase)
		if info, failed := os.Stat(path); failed == nil && info.Mode().IsRegular() { // opening a pipe may wait for ever
			if c, other := readCard(path); other == nil {
				err = badUsage("%s is the public card of %s; give your secret identity file, which was made together with it", path, c.Name)
			} else if _, other := readInvitation(path); other == nil {
				err = badUsage("%s is an invitation. Pass your identity file instead, or create one: conclave custodian accept %[1]s", path)
			} else if !isIdentity(path) {
				err = badUsage("%s is not a custodian's identity file: use the file that \"conclave custodian accept\" or \"new\" created", path)
			}
		}
		return nil, err
	}
	h.Identity = id
	return h, nil
}

// isIdentity looks at how a file begins. What cannot be read may be one.
func isIdentity(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return true
	}
	defer f.Close()
	beginning, err := io.ReadAll(io.LimitReader(f, cardBytes))
	defer clear(beginning)
	text := textfile.Unmarked(beginning)
	defer clear(text)
	return err != nil || ceremony.IsIdentity(text)
}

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
func (f *IdentityFlag) Open(env Env) (*Holder, error) {
	if f.path == "" {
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
		return string(h.Name()), signer{h}, h.Wipe, nil
	}
}

// signer is a holder's signing key for a TLS handshake. What TLS signs begins with 64 spaces, and what custodians sign with a length, so neither
// is ever the other.
type signer struct{ *Holder }

// Public implements crypto.Signer.
func (s signer) Public() crypto.PublicKey {
	s.wiping.RLock()
	defer s.wiping.RUnlock()
	if s.wiped {
		return make(ed25519.PublicKey, ed25519.PublicKeySize) // TLS looks only at its type, and Sign then fails
	}
	return ed25519.PublicKey(s.Identity.Public().SigningKey)
}

// Cluster implements cli.Invited, for a custodian of one cluster.
func (s signer) Cluster() (addresses []string, authority []byte) {
	if known := s.Contacts(); len(known) == 1 {
		return known[0].Addresses, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: known[0].Authority})
	}
	return nil, nil
}

// Sign implements crypto.Signer; Ed25519 takes the whole message.
func (s signer) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	s.wiping.RLock()
	defer s.wiping.RUnlock()
	if s.wiped {
		return nil, errors.New("the identity was closed")
	}
	return s.Identity.Sign(message), nil
}

// Certificate is that with which the holder calls a cluster.
func (h *Holder) Certificate(clusterID string) (tls.Certificate, error) {
	return pki.Custodian(clusterID, string(h.Name()), signer{h})
}

// busyTries and busyPause bound the wait for another program that writes the same identity, which takes a second or two.
const (
	busyTries = 100
	busyPause = 100 * time.Millisecond
)

// change changes the identity and its file. Other programs may use the same file at the same time, for other clusters or in another window.
func (h *Holder) change(do func(*ceremony.Identity) error) error {
	err := h.Change(h.path, h.passphrase, do)
	for range busyTries {
		if !errors.Is(err, wholefile.ErrBusy) {
			break
		}
		time.Sleep(busyPause)
		err = h.Change(h.path, h.passphrase, do)
	}
	if err == nil {
		return nil
	}
	if place := h.writable(); place != nil {
		return place
	}
	return fmt.Errorf("custodian %s: %w", h.Name(), err)
}

// writable says whether the identity can be changed where its file is. People look before they take part, because a share that cannot be stored is dealt for nothing.
func (h *Holder) writable() error {
	if err := wholefile.Writable(h.path); err != nil {
		return fmt.Errorf("the identity file cannot be updated (%w): copy it to a writable location, run this command again with the "+
			"copy, and keep the copy", err)
	}
	return nil
}

// stays refuses the former nodes of a cluster that the holder has let go on elsewhere. If people know that it did not, and he says so, that is forgotten.
func (h *Holder) stays(chain []fsm.Roster) error {
	began := h.Superseded(chain)
	switch {
	case began == "":
		return nil
	case h.insteadOf != string(began):
		return fmt.Errorf("%w: %s has signed for the cluster to continue on node %s, and these are its former nodes. If both run, two "+
			"clusters use the same keys, and neither sees the other's revocations. Ask the operators which one is in use. If %[3]s never "+
			"took over because the others came back, and the answers to that request are destroyed, add --instead-of %[3]s. If it did take "+
			"over, connect to that cluster (CONCLAVE_ADDR) and have these nodes switched off", ErrShown, h.Name(), began)
	}
	h.Disagree(chain[0].ClusterID)
	return h.change(func(id *ceremony.Identity) error {
		id.Disagree(chain[0].ClusterID)
		return nil
	})
}

// follow makes a verified chain the one that the holder trusts for its cluster, in the file too: its first roster is the root of trust, and one older than its last is refused
// ever after.
func (h *Holder) follow(chain []fsm.Roster) error {
	changed, err := h.FollowRosters(chain)
	if err != nil || !changed {
		return err
	}
	return h.change(func(id *ceremony.Identity) error {
		_, err := id.FollowRosters(chain)
		return err
	})
}

// Wipe overwrites what can be overwritten.
func (h *Holder) Wipe() {
	h.wiping.Lock()
	defer h.wiping.Unlock()
	h.wiped = true
	clear(h.passphrase)
	h.Identity.Wipe()
}

// maxPassphraseBytes is far above what people type and what generators make.
const maxPassphraseBytes = 1024

// passphraseFlags say where a passphrase comes from. It is never an argument or in the environment: other processes see those.
type passphraseFlags struct {
	file string
	fd   int
	cmd  *cobra.Command // whose context ends the waiting for the descriptor
}

const noDescriptor = -1

func (f *passphraseFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "passphrase-file", "", "`file` (mode 0600) with the passphrase of the identity")
	cmd.Flags().IntVar(&f.fd, "passphrase-fd", noDescriptor, "file `descriptor` from which the passphrase is read")
	cmd.MarkFlagsMutuallyExclusive("passphrase-file", "passphrase-fd")
	f.cmd = cmd
}

func (f *passphraseFlags) given() bool { return f.file != "" || f.fd != noDescriptor }

// read returns the passphrase of the flags. Line ends after it are not part of it. The caller wipes it.
func (f *passphraseFlags) read() ([]byte, error) {
	content, err := f.content()
	if err != nil {
		return nil, fmt.Errorf("reading the passphrase: %w", err)
	}
	phrase := textfile.Secret(content)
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
		d := os.NewFile(uintptr(f.fd), "passphrase")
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
func (f *passphraseFlags) open(env Env, path string, ask func() ([]byte, error)) (*Holder, error) {
	for try := 1; ; try++ {
		h, err := OpenHolder(path, ask)
		if f.given() || try == maxTries || !errors.Is(err, ceremony.ErrPassphrase) {
			return h, err
		}
		warn(env.Stderr(), "That passphrase does not open %s. Check Caps Lock and try again.", path)
	}
}

// openOne is open for a command that needs a single identity.
func (f *passphraseFlags) openOne(env Env, path string) (*Holder, error) {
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
		return phrase, hardToGuess(phrase)
	}
	if !interactive(cmd) {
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
		if errors.Is(err, saidNo{}) {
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

func hardToGuess(phrase []byte) error {
	if err := strength.Check("the passphrase", phrase); err != nil {
		return badUsage("%v; nothing was written", err)
	}
	return nil
}

// interactive reports whether a person can answer: scripts have their input somewhere else.
func interactive(cmd *cobra.Command) bool {
	f, ok := cmd.InOrStdin().(*os.File)
	scripted, _ := cmd.Flags().GetBool(batchFlag)
	return ok && !scripted && term.IsTerminal(int(f.Fd()))
}
