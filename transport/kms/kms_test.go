package kms_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kms"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var seed = bytes.Repeat([]byte{7}, 32)

type world struct {
	*transporttest.Cluster
	t     *testing.T
	admin *client.Client
	state string
}

func start(t *testing.T) *world {
	t.Parallel()
	w := &world{Cluster: transporttest.Start(t, "n1", "n2", "n3"), t: t, state: filepath.Join(t.TempDir(), "kms.json")}
	w.admin = w.Client(nil)
	w.must(w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-256-gcm"}))
	return w
}

func (w *world) must(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// plugin starts one that knows these nodes, or all.
func (w *world) plugin(state string, nodes ...int) *kms.Plugin {
	w.t.Helper()
	cfg := client.Config{Addresses: w.Addresses(), CACert: w.CA(), Certificate: w.AdminCertificate, Discover: true}
	if len(nodes) > 0 {
		cfg.Addresses = nil
	}
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, w.Addresses()[n-1])
	}
	p, err := kms.New(kms.Config{Client: cfg, Key: "k", StateFile: state})
	w.must(p, err)
	w.t.Cleanup(func() { _ = p.Close() })
	return p
}

// call is the context of one call of an API server.
func (w *world) call() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
	w.t.Cleanup(cancel)
	return ctx
}

func (w *world) keyID(p *kms.Plugin) string {
	w.t.Helper()
	s, err := p.Status(w.call(), &kmsapi.StatusRequest{})
	w.must(s, err)
	return s.GetKeyId()
}

func (w *world) encrypt(p *kms.Plugin) *kmsapi.DecryptRequest {
	w.t.Helper()
	r, err := p.Encrypt(w.call(), &kmsapi.EncryptRequest{Plaintext: slices.Clone(seed)})
	w.must(r, err)
	return &kmsapi.DecryptRequest{Ciphertext: r.GetCiphertext(), KeyId: r.GetKeyId()}
}

func (w *world) decrypts(p *kms.Plugin, r *kmsapi.DecryptRequest) {
	w.t.Helper()
	if got, err := p.Decrypt(w.call(), r); err != nil || !bytes.Equal(got.GetPlaintext(), seed) {
		w.t.Fatalf("got %x, %v", got.GetPlaintext(), err)
	}
}

func (w *world) rotate() {
	w.t.Helper()
	w.must(w.admin.RotateKey(w.t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
}

func (w *world) change(action vaultpb.KeyAction) {
	w.t.Helper()
	w.must(w.admin.ChangeKey(w.t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: action, Reason: "a test"}))
}

// onlyDecrypt makes all nodes silent, but for Decrypt on the last one.
func (w *world) onlyDecrypt() {
	for _, n := range []fsm.NodeID{"n1", "n2", "n3"} {
		w.Server(n).Intercept(func(ctx context.Context, r any, info *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
			if n == "n3" && info.FullMethod == vaultpb.Crypto_Decrypt_FullMethodName {
				return answer(ctx, r)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})
	}
}

func TestTheKeyIDIsTheSameEverywhereAndNeverComesBack(t *testing.T) {
	w := start(t)
	plugins := []*kms.Plugin{w.plugin("", 1), w.plugin("", 2), w.plugin("", 3)}
	var told []string
	var written []*kmsapi.DecryptRequest
	for _, step := range []func(){
		func() {}, w.rotate,
		func() { w.must(w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Primary: 1})) },
	} {
		step()
		for _, n := range w.Nodes() { // the end of the change's barrier is one more revision, and the answer does not wait until all have that
			w.must(nil, n.Control.AwaitIndex(w.call(), w.Node("n1").Control.Applied()))
		}
		id := w.keyID(plugins[0])
		if slices.Contains(told, id) {
			t.Errorf("%s came back", id)
		}
		told = append(told, id)
		for _, p := range plugins {
			r := w.encrypt(p)
			if written = append(written, r); w.keyID(p) != id || r.GetKeyId() != id {
				t.Errorf("Status says %s and Encrypt %s, want %s", w.keyID(p), r.GetKeyId(), id)
			}
		}
	}
	for _, r := range written {
		w.decrypts(plugins[0], r)
	}
}

func TestANodeThatLagsDoesNotTurnTheKeyIDBack(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	old := w.keyID(w.plugin(""))
	w.Freeze("n3")
	if _, err := w.admin.RotateKey(w.call(), &vaultpb.RotateKeyRequest{Name: "k"}); !errors.Is(err, kind.BarrierPending) {
		t.Fatalf("the rotation does not wait for n3: %v", err)
	}
	if got := w.keyID(w.plugin("", 3)); got != old {
		t.Fatalf("n3 does not lag: it says %s", got)
	}
	want := w.keyID(w.plugin(w.state, 1))
	if got := w.keyID(w.plugin(w.state, 3, 1)); got != want || got == old {
		t.Errorf("after a restart at the node that lags: %s, want %s", got, want)
	}
}

func TestCallsAtOnceDoNotTurnTheKeyIDBack(t *testing.T) {
	w := start(t)
	p := w.plugin(w.state, 1)
	w.keyID(p)
	answered, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	w.Server("n1").Intercept(func(ctx context.Context, r any, info *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
		reply, err := answer(ctx, r)
		first := false
		if info.FullMethod == vaultpb.Keys_GetKey_FullMethodName {
			once.Do(func() { first = true })
		}
		if first {
			close(answered)
			<-release
		}
		return reply, err
	})
	slow := make(chan string)
	go func() {
		s, _ := p.Status(t.Context(), &kmsapi.StatusRequest{})
		slow <- s.GetKeyId()
	}()
	<-answered
	w.rotate()
	want := w.keyID(p)
	close(release)
	if got := <-slow; got != want {
		t.Errorf("the slow call says %q after the fast one said %s", got, want)
	}
}

func TestAFreshPluginNeedsOnlyDecryptOfOneNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	before := w.encrypt(w.plugin(w.state))
	w.onlyDecrypt()
	p := w.plugin(w.state)
	if id := w.keyID(p); id != before.GetKeyId() {
		t.Errorf("the key id is %s, want %s", id, before.GetKeyId())
	}
	during := w.encrypt(p)
	stateless := w.plugin("")
	w.decrypts(stateless, before)
	w.decrypts(stateless, during)
	if _, err := stateless.Status(w.call(), &kmsapi.StatusRequest{}); err == nil {
		t.Error("a plugin without a data key says that it is well")
	}
}

// A machine that was switched off during a rotation has a data key of the old version. Decrypting it would withdraw that version's
// sign-off, or hold its destruction and raise a critical alert.
func TestAnOldStateFileDoesNotUseTheOldVersion(t *testing.T) {
	w := start(t)
	w.keyID(w.plugin(w.state, 1))
	w.rotate()
	var decryptions atomic.Int32
	w.Server("n1").Intercept(func(ctx context.Context, r any, info *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
		if info.FullMethod == vaultpb.Crypto_Decrypt_FullMethodName {
			decryptions.Add(1)
		}
		return answer(ctx, r)
	})
	// Without a deadline, a busy machine does not look like an outage.
	w.must(w.plugin(w.state, 1).Status(t.Context(), &kmsapi.StatusRequest{}))
	if n := decryptions.Load(); n != 1 {
		t.Errorf("the plugin asked for %d decryptions, want only that of its new data key", n)
	}
}

func TestASuspensionHoldsAtOnce(t *testing.T) {
	w := start(t)
	p := w.plugin(w.state)
	r := w.encrypt(p)
	w.change(vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	_, status := p.Status(w.call(), &kmsapi.StatusRequest{})
	_, encrypt := p.Encrypt(w.call(), &kmsapi.EncryptRequest{Plaintext: slices.Clone(seed)})
	_, decrypt := p.Decrypt(w.call(), r)
	for _, err := range []error{status, encrypt, decrypt} {
		if !errors.Is(err, kind.KeyState) {
			t.Errorf("got %v", err)
		}
	}
	w.change(vaultpb.KeyAction_KEY_ACTION_RESUME)
	w.decrypts(p, r)
	w.decrypts(p, w.encrypt(p))
}

func TestAnOutageDoesNotBringADeactivatedKeyBack(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	p := w.plugin(w.state)
	r := w.encrypt(p)
	w.change(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	if _, err := p.Status(w.call(), &kmsapi.StatusRequest{}); !errors.Is(err, kind.KeyState) {
		t.Fatalf("got %v", err)
	}
	w.onlyDecrypt()
	p = w.plugin(w.state)
	w.decrypts(p, r)
	if _, err := p.Encrypt(w.call(), &kmsapi.EncryptRequest{Plaintext: slices.Clone(seed)}); err == nil {
		t.Error("it encrypts")
	}
}

func TestWhatWasChangedIsRefused(t *testing.T) {
	w := start(t)
	p := w.plugin("")
	r := w.encrypt(p)
	changed := []*kmsapi.DecryptRequest{{}, {Ciphertext: r.Ciphertext}, {Ciphertext: r.Ciphertext, KeyId: r.KeyId + "0"}}
	for i := range r.Ciphertext {
		flipped := slices.Clone(r.Ciphertext)
		flipped[i] ^= 1
		changed = append(changed, &kmsapi.DecryptRequest{Ciphertext: flipped, KeyId: r.KeyId}, &kmsapi.DecryptRequest{Ciphertext: r.Ciphertext[:i], KeyId: r.KeyId})
	}
	for _, c := range changed {
		if _, err := p.Decrypt(w.call(), c); !errors.Is(err, kind.NotVerified) {
			t.Errorf("%x under %q: %v", c.Ciphertext, c.KeyId, err)
		}
	}
	for size, fits := range map[int]bool{0: false, 512: true, 513: false} {
		got, err := p.Encrypt(w.call(), &kmsapi.EncryptRequest{Plaintext: make([]byte, size)})
		if (err == nil) != fits || len(got.GetCiphertext()) > 1024 {
			t.Errorf("%d bytes give %d: %v", size, len(got.GetCiphertext()), err)
		}
	}
}

// A state file with an index that the cluster never had is what a restore leaves.
func TestAStateFileThatDoesNotFitIsReplaced(t *testing.T) {
	w := start(t)
	want := w.keyID(w.plugin(""))
	w.must(nil, os.WriteFile(w.state, []byte(`{"key_id":"conclave/lost","revision":99999,"wrapped":"AAAA"}`), 0o600))
	if got := w.keyID(w.plugin(w.state)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	w.must(nil, os.WriteFile(w.state, []byte(`{"key_id":"`+want+`","wrapped":"AAAA"}`), 0o600))
	p := w.plugin(w.state)
	if _, err := p.Status(w.call(), &kmsapi.StatusRequest{}); !errors.Is(err, kind.NotVerified) {
		t.Errorf("got %v", err)
	}
	w.decrypts(p, w.encrypt(p))
}

func TestAStateFileThatCannotBeWrittenStopsNothing(t *testing.T) {
	w := start(t)
	p := w.plugin(w.state)
	w.must(nil, os.Remove(filepath.Dir(w.state)))
	w.decrypts(p, w.encrypt(p))
}

func TestMistakesAreExplained(t *testing.T) {
	w := start(t)
	cfg := kms.Config{Client: client.Config{Addresses: w.Addresses(), CACert: w.CA(), Certificate: w.AdminCertificate}, Key: "signing"}
	w.must(nil, os.WriteFile(w.state, []byte("cvt_precious"), 0o600))
	for file, want := range map[string]string{w.state: "not the state file", w.state + ".d/kms.json": "make it first"} {
		cfg.StateFile = file
		if _, err := kms.New(cfg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "precious") {
			t.Errorf("%s: %v", file, err)
		}
	}
	w.must(w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "signing", Algorithm: "ed25519"}))
	cfg.StateFile = ""
	p, err := kms.New(cfg)
	w.must(p, err)
	defer p.Close()
	if _, err := p.Status(w.call(), &kmsapi.StatusRequest{}); err == nil || !strings.Contains(err.Error(), "--algorithm aes-256-gcm") {
		t.Errorf("got %v", err)
	}
}

func TestAnAPIServerThatDecryptsHoldsADestruction(t *testing.T) {
	w := start(t)
	p := w.plugin("")
	stored := w.encrypt(p)
	w.rotate()
	w.keyID(p) // the plugin moves to the new version
	w.ScheduleDestruction("k", 1)
	w.decrypts(p, w.encrypt(p))
	w.WantDated("k", 1)
	if _, err := p.Decrypt(w.call(), stored); kind.Of(err) != kind.KeyState {
		t.Errorf("a version that waits for destruction: %v", err)
	}
	w.WantHeld("k", 1, w.Admin.ID.Name())
}
