package node

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// TestClientsWaitForACertificate: a node that has just joined has none that clients would take. They wait for it, though not for long.
func TestClientsWaitForACertificate(t *testing.T) {
	t.Parallel()
	authority, err := pki.NewAuthority("c", signer(t), time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	key := signer(t)
	identity, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	own := fsm.Node{ID: "n2", APIAddr: "10.0.0.2:9300", IdentityKey: identity}
	certificate, err := members.Certify(authority, "c", own, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	own.Certificate = certificate.Raw
	for name, c := range map[string]struct{ comes, want time.Duration }{
		"it is there":     {0, 0},
		"it comes":        {time.Second, time.Second},
		"nobody can sign": {time.Minute, certificateWait},
	} {
		dir := t.TempDir()
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &shown{path: dir + "/" + datadir.CertificateFile, taken: make(chan struct{})}
				s.now.Store(&tls.Certificate{Certificate: [][]byte{certificate.Raw}, PrivateKey: key})
				begun := time.Now()
				follow := func() {
					if err := s.follow(own, fsm.Authority{Certificate: authority.Certificate.Raw}, 1); err != nil {
						t.Error(err)
					}
				}
				if c.comes == 0 {
					follow()
				} else {
					defer time.AfterFunc(c.comes, follow).Stop()
				}
				s.wait(t.Context())
				if took := time.Since(begun); took != c.want {
					t.Errorf("clients waited for %s, want %s", took, c.want)
				}
			})
		})
	}
}

// TestTheLaterCertificateIsShown: a state from before what the file has is older, whatever follows is not, though it may begin earlier, as after clocks that were ahead.
func TestTheLaterCertificateIsShown(t *testing.T) {
	t.Parallel()
	token, err := soft.Create(filepath.Join(t.TempDir(), "token"), pin, cheap)
	if err != nil {
		t.Fatal(err)
	}
	defer token.Close()
	identity, err := x509.MarshalPKIXPublicKey(token.Identity().Public())
	if err != nil {
		t.Fatal(err)
	}
	authority, err := pki.NewAuthority("c", signer(t), time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir, names := t.TempDir(), map[string]string{}
	signed := func(name string, begin time.Time) fsm.Node {
		own := fsm.Node{ID: "n2", APIAddr: "10.0.0.2:9300", IdentityKey: identity}
		c, err := members.Certify(authority, "c", own, begin)
		if err != nil {
			t.Fatal(err)
		}
		own.Certificate, names[string(c.Raw)] = c.Raw, name
		return own
	}
	old, ahead, right := signed("old", time.Now().Add(-time.Hour)), signed("ahead", time.Now().Add(11*24*time.Hour)), signed("right", time.Now())
	open := func() *shown {
		s, err := openShown(dir, "c", "n2", token)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	for i, step := range []struct {
		restart bool
		state   fsm.Node
		index   uint64
		want    string
	}{
		{false, old, 5, "old"},
		{false, ahead, 20, "ahead"},
		{true, old, 5, "ahead"}, // the latest snapshot
		{false, ahead, 20, "ahead"},
		{false, right, 30, "right"},
		{true, old, 5, "right"},
		{false, ahead, 20, "ahead"}, // on the way through the log
		{false, right, 30, "right"},
	} {
		if step.restart {
			s = open()
		}
		if err := s.follow(step.state, fsm.Authority{Certificate: authority.Certificate.Raw}, step.index); err != nil {
			t.Fatal(err)
		}
		if got := names[string(s.now.Load().Certificate[0])]; got != step.want {
			t.Errorf("step %d: it shows the certificate %q, want %q", i, got, step.want)
		}
	}
}

func signer(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// TestTheAuthorityAfterTheFirstUnseal: whoever asks at once gets the vault's own, because he gives it to everybody.
func TestTheAuthorityAfterTheFirstUnseal(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(3)
		w.genesis(first)
		if a, _, err := first.vault.Authority.Present(w.ctx(), w.admin); err != nil || a.Key != "" {
			t.Errorf("before: key %q, %v", a.Key, err)
		}
		asked := make(chan struct{})
		go func() {
			defer close(asked)
			_, err := first.replica.WaitFor(w.ctx(), func(s *fsm.State) bool { n, _ := s.Node(first.id); return n.UnsealedAt != 0 })
			w.must(err)
			if a, _, err := first.vault.Authority.Present(w.ctx(), w.admin); err != nil || a.Key == "" {
				t.Errorf("after: key %q, %v", a.Key, err)
			}
		}()
		w.unseal(w.ids()...)
		<-asked
	})
}
