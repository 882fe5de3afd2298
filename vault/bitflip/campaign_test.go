package bitflip_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/fips"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }

var flips = flag.Int("flips", 8, "the number of trials for each target")

// maxTrials bounds the search for a fault that has an effect. Many bits of a key have no part in a given operation.
const maxTrials = 200

// errWrong marks a result that the suspect node has released, and that the judge rejects.
var errWrong = errors.New("a wrong result was released")

// campaign is a cluster of a suspect node, whose token gets the faults, and a healthy node that judges its results.
type campaign struct {
	*vaulttest.Cluster
	suspect, healthy *vaulttest.Node
	token            *suspectToken
	serial           int
	total            counts
}

// suspectToken lets the backend under test make and use the node's keys. The node's own token keeps its identity.
type suspectToken struct {
	hsm.Token
	backend fips.Backend
	master  hsm.Master

	opened keyuse.Key   // the working copy that was opened last
	signed signing      // the signature that was made last
	spoil  func([]byte) // changes the next signature or ciphertext, as a faulty processor would
}

func (s *suspectToken) ImportMaster(ctx context.Context, m *hsm.Master, _ *hsm.Persistence) error {
	s.master = *m
	s.master.Wrap, s.master.WrapExport, s.master.Bind = slices.Clone(m.Wrap), slices.Clone(m.WrapExport), slices.Clone(m.Bind)
	return errors.Join(s.Token.ImportMaster(ctx, m, nil), s.backend.ImportMaster(ctx, m, nil))
}

func (s *suspectToken) Generate(ctx context.Context, b hsm.Binding, exportable bool) (hsm.WrappedKey, error) {
	return s.backend.Generate(ctx, b, exportable)
}

func (s *suspectToken) Open(ctx context.Context, k hsm.WrappedKey) (keyuse.Key, error) {
	key, err := s.backend.Open(ctx, k)
	s.opened = key
	switch {
	case err == nil && k.Binding.Algorithm.Family() == hsm.FamilySign:
		return &watchedSigner{key, s, k.Binding}, nil
	case err == nil && s.spoil != nil:
		return spoiledCipher{key, s}, nil
	}
	return key, err
}

func (s *suspectToken) spoilOnce(result []byte) {
	if spoil := s.spoil; spoil != nil && result != nil {
		s.spoil = nil
		spoil(result)
	}
}

// spoiledCipher stands for a device, which does not check its ciphertexts.
type spoiledCipher struct {
	keyuse.Key
	token *suspectToken
}

func (s spoiledCipher) Encrypt(ctx context.Context, plaintext, aad []byte) ([]byte, error) {
	sealed, err := s.Key.Encrypt(ctx, plaintext, aad)
	s.token.spoilOnce(sealed)
	return sealed, err
}

// watchedSigner shows the judge each signature, which a wallet or an issuer would hide in its own format.
type watchedSigner struct {
	keyuse.Key
	token   *suspectToken
	binding hsm.Binding
}

func (w watchedSigner) Sign(ctx context.Context, in hsm.SignInput) ([]byte, error) {
	signature, err := w.Key.Sign(ctx, in)
	return w.note(hsm.WalletInput{Plain: in}, signature), err
}

func (w watchedSigner) SignChild(ctx context.Context, in hsm.ChildInput) ([]byte, error) {
	signer, ok := w.Key.(keyuse.ChildSigner)
	if !ok {
		return nil, hsm.ErrUnsupported
	}
	signature, err := signer.SignChild(ctx, in)
	return w.note(hsm.WalletInput{Child: &in}, signature), err
}

func (w watchedSigner) note(in hsm.WalletInput, signature []byte) []byte {
	w.token.spoilOnce(signature)
	w.token.signed = signing{w.binding, in, slices.Clone(signature)}
	return signature
}

func start(t *testing.T, backend fips.Backend) *campaign {
	t.Helper()
	c := &campaign{token: &suspectToken{backend: backend}}
	// The healthy node leads, so that the cluster's own work does not meet the faults.
	c.Cluster = vaulttest.FoundWith(t, func(cfg *vault.Config) {
		if cfg.Node == "suspect" {
			c.token.Token = cfg.Token
			cfg.Token, cfg.Keys = c.token, guard.KeysOf(c.token)
		}
	}, "healthy", "suspect")
	c.Genesis()
	c.Unseal()
	c.suspect, c.healthy = c.Node("suspect"), c.Node("healthy")
	t.Cleanup(func() { t.Logf("all targets: %+v", c.total) })
	return c
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// reload replaces the backend's master, and with it every working copy.
func (c *campaign) reload(t *testing.T) {
	t.Helper()
	noError(t, c.token.backend.ImportMaster(t.Context(), &c.token.master, nil))
}

func (c *campaign) nextNumber() int {
	c.serial++
	return c.serial
}

// operation does something on the suspect node, and judges the result. It returns the key's name, and nil, errWrong or the node's error.
type operation func(t *testing.T) (fsm.KeyName, error)

// fault is one place for a wrong bit.
type fault struct {
	// prepare, which may be nil, runs before the master is loaded.
	prepare func(t *testing.T, r *rand.Rand)
	// inject changes a bit. It returns a function that repairs the damage, or nil if the node must recover by itself.
	inject func(t *testing.T, r *rand.Rand) (repair func())
	// cold drops the cached keys before the injection.
	cold bool
	// harmless faults need not be reported even once.
	harmless bool
}

// counts are the outcomes of trials. A misreported trial has an error that blames the caller's data or the stored key, lacks the
// names, or does not send the client to another node.
type counts struct{ right, reported, wrong, misreported int }

// run makes the trials of one target. The operation must work before each fault and after it, so a node that refuses everything fails.
func (c *campaign) run(t *testing.T, name string, f fault, op operation) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		r, n := seed.Rand(t), counts{}
		lacksEffect := func() bool { return !f.harmless && n == counts{right: n.right} }
		for trial := 0; trial < *flips || (lacksEffect() && trial < maxTrials); trial++ {
			if f.prepare != nil {
				f.prepare(t, r)
			}
			c.reload(t)
			_, err := op(t)
			noError(t, err)
			if f.cold {
				c.reload(t)
			}
			repair := f.inject(t, r)
			key, err := survive(t, op)
			switch {
			case err == nil:
				n.right++
			case errors.Is(err, errWrong):
				n.wrong++
			case c.isReport(key, err):
				n.reported++
			default:
				n.misreported++
				t.Logf("misreported: %v", err)
			}
			if repair != nil {
				repair()
			}
			if _, after := survive(t, op); after != nil && (err == nil || c.isReport(key, err)) {
				t.Errorf("after the outcome %v, the node does not recover: %v", err, after)
			}
		}
		if t.Logf("%+v", n); n.wrong+n.misreported > 0 || lacksEffect() {
			t.Error("every trial must be right or reported, and the faults must have an effect")
		}
		c.total = counts{c.total.right + n.right, c.total.reported + n.reported, c.total.wrong + n.wrong, c.total.misreported + n.misreported}
	})
}

// survive turns a panic into an error, as the request pipeline does.
func survive(t *testing.T, op operation) (key fsm.KeyName, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return op(t)
}

// isReport reports whether an error blames this node and not the key, and whether the node's alerts agree.
func (c *campaign) isReport(key fsm.KeyName, err error) bool {
	damaged, failed := c.suspect.Integrity()
	cause, _, _ := strings.Cut(failed, ", last at ")
	text := err.Error()
	return errors.Is(err, hsm.ErrIntegrity) && !errors.Is(err, hsm.ErrWrappedKey) && len(damaged) == 0 &&
		cause != "" && strings.Contains(text, cause) && strings.Contains(text, "suspect") && strings.Contains(text, "key "+string(key))
}

func flipBit(r *rand.Rand, b []byte) (repair func()) {
	bit := r.IntN(8 * len(b))
	flip := func() { b[bit/8] ^= 1 << (bit % 8) }
	flip()
	return flip
}
