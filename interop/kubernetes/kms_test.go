package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/storage/value/encrypt/envelope/kmsv2"

	"github.com/conclave-vault/conclave/interop/rig"
)

var (
	secret = []byte("the password of the database")
	place  = value.DefaultContext("/registry/secrets/shop/database")
)

// apiServer is the part of kube-apiserver that stands between its storage and etcd.
type apiServer struct {
	ctx    context.Context
	stop   context.CancelFunc
	config *encryptionconfig.EncryptionConfiguration
}

// startAPIServer starts one that knows nothing but the file. It has asked the plugin once when this returns.
func startAPIServer(t *testing.T, file string) *apiServer {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	config, err := encryptionconfig.LoadEncryptionConfig(ctx, file, false, "apiserver")
	must(t, err)
	return &apiServer{ctx, stop, config}
}

func (a *apiServer) secrets() value.Transformer {
	return a.config.Transformers[schema.GroupResource{Resource: "secrets"}]
}

// healthy is /readyz. The API server keeps a good answer for 20 s, a bad one for 3 s.
func (a *apiServer) healthy() error {
	return a.config.HealthChecks[0].Check(httptest.NewRequestWithContext(a.ctx, "GET", "/readyz", nil))
}

// write returns what etcd would hold.
func (a *apiServer) write(t *testing.T) []byte {
	t.Helper()
	must(t, a.healthy())
	stored, err := a.secrets().TransformToStorage(a.ctx, secret, place)
	must(t, err)
	if !bytes.HasPrefix(stored, []byte("k8s:enc:kms:v2:")) || bytes.Contains(stored, secret) {
		t.Fatalf("etcd would hold %q", stored)
	}
	return stored
}

// reads is nil if the secret comes back, and is stale or not as it should be.
func (a *apiServer) reads(stored []byte, wantStale bool) error {
	got, stale, err := a.secrets().TransformFromStorage(a.ctx, stored, place)
	if err == nil && (!bytes.Equal(got, secret) || stale != wantStale) {
		err = fmt.Errorf("read %q, stale: %t", got, stale)
	}
	if err != nil {
		return errors.Join(err, a.healthy()) // which has the plugin's words
	}
	return nil
}

// Not parallel: it sets the API server's clock.
func TestThePage(t *testing.T) {
	k, c := newKubelet(t), rig.Start(t)
	page := c.Page(t, "secrets.md#kubernetes", "/etc/kubernetes", c.Dir, "/run/conclave-kms", c.Dir+"/run", "registry.example/conclave", k.id,
		"10.0.0.1:7443,10.0.0.2:7443,10.0.0.3:7443", c.Getenv("CONCLAVE_ADDR"))
	page.Next("client-cert issue")
	pod := decode(t, page.Take("yaml"))[0].(*corev1.Pod)
	file := filepath.Join(c.Dir, "encryption.yaml")
	must(t, os.WriteFile(file, []byte(page.Take("yaml")), 0o600))
	k.sync(pod)
	warm := startAPIServer(t, file)
	rig.Eventually(t, "the plugin", warm.healthy)
	if info, err := os.Stat(c.Dir + "/run/kms.sock"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket: %v, %v", info, err)
	}
	must(t, warm.reads(secret, true)) // from before there was encryption
	first := warm.write(t)
	must(t, startAPIServer(t, file).reads(first, false))

	t.Log("another machine, with its own certificate and another node, has the same key id")
	other := newMachine(t, c, "--addr "+c.Nodes[2].API)
	c.Run(t, other.credentials+" conclave client-cert renew")
	other.start(t)
	must(t, startAPIServer(t, other.file).reads(first, false))
	must(t, warm.reads(startAPIServer(t, other.file).write(t), false))

	page.Next("key rotate")
	rig.Eventually(t, "the old secret to be stale", func() error { return errors.Join(warm.healthy(), warm.reads(first, true)) })
	second := warm.write(t)
	for _, file := range []string{file, other.file} {
		cold := startAPIServer(t, file)
		must(t, errors.Join(cold.reads(first, true), cold.reads(second, false)))
	}

	page.Next("key suspend")
	cold := startAPIServer(t, file)
	if err := cold.reads(second, false); err == nil || !strings.Contains(err.Error(), "suspended") {
		t.Errorf("an API server that starts under a suspended key: %v", err)
	}
	rig.Eventually(t, "the running API server to notice", func() error { return says("suspended")(fmt.Sprint(warm.healthy()), nil) })
	must(t, warm.reads(second, false)) // as the page warns
	undo := kmsv2.SetNowFuncForTests("conclave", func() time.Time { return time.Now().Add(3 * time.Minute) })
	_, err := warm.secrets().TransformToStorage(warm.ctx, secret, place)
	if undo(); err == nil {
		t.Error("it still writes after three minutes")
	}

	page.Next("key resume")
	rig.Eventually(t, "the API server that could not start", cold.healthy)
	must(t, errors.Join(cold.reads(first, true), cold.reads(second, true), cold.reads(cold.write(t), false)))
}

// machine is one of a control plane, whose plugin is a process.
type machine struct {
	c                        *rig.Cluster
	file, credentials, flags string
}

// newMachine gives it a certificate and an encryption file.
func newMachine(t *testing.T, c *rig.Cluster, flags string) *machine {
	t.Helper()
	dir := strings.TrimSpace(c.Run(t, "mktemp -d -p $HOME"))
	c.Run(t, "conclave client-cert issue --role user --name apiserver --out "+dir)
	m := &machine{
		c: c, file: dir + "/encryption.yaml", flags: fmt.Sprintf("--key kubernetes/prod --socket %[1]s/kms.sock --state %[1]s/kms.json %s", dir, flags),
		credentials: fmt.Sprintf("env CONCLAVE_CACERT=%[1]s/ca.crt CONCLAVE_CERT=%[1]s/apiserver.crt CONCLAVE_KEY=%[1]s/apiserver.key", dir),
	}
	must(t, os.WriteFile(m.file, fmt.Appendf(nil, `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{kms: {apiVersion: v2, name: conclave, endpoint: "unix://%s/kms.sock"}}]}]`, dir), 0o600))
	return m
}

func (m *machine) start(t *testing.T) *rig.Process {
	t.Helper()
	p := m.c.Background(t, "exec "+m.credentials+" conclave kms-plugin "+m.flags)
	rig.Eventually(t, "the plugin", func() error { return says("ready at")(p.Output(), nil) })
	return p
}

// API servers start one after the other while the leader fails. Each makes three calls, for which it allows 3 s each, and tries none again.
func TestAPIServersStartWhileTheLeaderFails(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, "conclave key create kubernetes/prod --algorithm aes-256-gcm --label users=apiserver")
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		leader := c.Leader(t)
		m := newMachine(t, c, "--addr "+leader.API+",$CONCLAVE_ADDR") // the plugin talks to the leader
		m.start(t)
		stored := startAPIServer(t, m.file).write(t)
		leader.Signal(t, signal)
		var slowest time.Duration
		starts, failed := 0, 0
		for began := time.Now(); time.Since(began) < 8*time.Second; starts++ { // longer than the leases of the old leader
			at := time.Now()
			cold := startAPIServer(t, m.file)
			if err := cold.reads(stored, false); err != nil {
				t.Logf("%v after the leader was %v: %v", at.Sub(began), signal, err)
				failed++
			}
			cold.stop()
			slowest = max(slowest, time.Since(at))
		}
		t.Logf("leader %v: %d of %d starts failed; the slowest took %v", signal, failed, starts, slowest)
		if failed > 1 || failed == starts { // an election can need a second round
			t.Errorf("leader %v: too many starts failed", signal)
		}
	}
}

func TestAControlPlaneRestartsWithOneNodeOfThree(t *testing.T) {
	c := rig.Start(t)
	m := newMachine(t, c, "")
	c.Run(t, `conclave class create kubernetes --decrypt-without-quorum 24h --decrypt-without-quorum-for apiserver
conclave key create kubernetes/prod --algorithm aes-256-gcm --class kubernetes --label users=apiserver`)
	plugin := m.start(t)
	old := startAPIServer(t, m.file).write(t)
	c.Run(t, "conclave key rotate kubernetes/prod")
	before := startAPIServer(t, m.file).write(t)
	plugin.Stop()
	c.Leader(t)
	rig.Eventually(t, "the last node's permission to do without the others", func() error {
		_, err := c.Try(`curl -sS --cacert "$CONCLAVE_CACERT" --cert "$CONCLAVE_CERT" --key "$CONCLAVE_KEY" https://` + c.Nodes[2].API + `/metrics | grep '^conclave_grace_seconds [1-9]'`)
		return err
	})

	// The worst case: the two nodes that the plugin asks first are silent.
	c.Nodes[0].Signal(t, syscall.SIGSTOP)
	c.Nodes[1].Signal(t, syscall.SIGSTOP)
	rig.Eventually(t, "the last node to stop encrypting", func() error {
		if _, err := c.Try("echo x | " + m.credentials + " conclave encrypt kubernetes/prod --timeout 1s --addr " + c.Nodes[2].API); err == nil {
			return errors.New("it encrypts")
		}
		return nil
	})
	plugin = m.start(t)
	began := time.Now()
	cold := startAPIServer(t, m.file)
	must(t, errors.Join(cold.healthy(), cold.reads(before, false), cold.reads(old, true)))
	t.Logf("the start and two reads took %v", time.Since(began))
	during := cold.write(t)
	must(t, says("the cluster only decrypts")(plugin.Output(), nil))

	c.Nodes[0].Signal(t, syscall.SIGCONT)
	c.Nodes[1].Signal(t, syscall.SIGCONT)
	c.Leader(t)
	other := newMachine(t, c, "")
	other.start(t)
	must(t, startAPIServer(t, other.file).reads(during, false))
}
