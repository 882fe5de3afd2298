package node

import (
	"crypto/x509"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// shownBy returns the certificate that a node shows to clients.
func (w *world) shownBy(id fsm.NodeID) *x509.Certificate {
	w.t.Helper()
	c, err := x509.ParseCertificate(w.node(id).shown.now.Load().Certificate[0])
	w.must(err)
	return c
}

func (w *world) showsNames(id fsm.NodeID, want string) {
	w.t.Helper()
	w.within(20*time.Second, fmt.Sprintf("%s shows %s", id, want), func() bool {
		c := w.shownBy(id)
		return fmt.Sprint(c.DNSNames, c.IPAddresses) == want
	})
}

func TestTheCertificateFollowsAPINames(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.apiNames = []string{"vault.example", "192.0.2.10", "N2"}
		w.stop("n2")
		w.restart("n2") // it stays sealed, so another node signs
		w.showsNames("n2", "[n2 vault.example] [192.0.2.10]")
		w.showsNames("n1", "[n1] []")

		serial := pki.Serial(w.shownBy("n2"))
		w.never(3*time.Minute, "a certificate that is not due is renewed", func() bool { return pki.Serial(w.shownBy("n2")) != serial })
		_, _, err := first.vault.Authority.Replace(w.ctx(), w.admin, request(), "a test")
		w.must(err)
		w.within(time.Minute, "the certificate is renewed", func() bool { return pki.Serial(w.shownBy("n2")) != serial })
		w.showsNames("n2", "[n2 vault.example] [192.0.2.10]")

		w.apiNames = nil
		w.stop("n2")
		w.restart("n2")
		w.showsNames("n2", "[n2] []")
	})
}

// certifyQuestion is the call by which a node asks for its certificate.
type certifyQuestion struct {
	Node     fsm.NodeID `cbor:"node"`
	APINames []string   `cbor:"api_names,omitempty"`
}

func TestANodeChoosesOnlyItsOwnNames(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(2)
		w.join("n3", first) // the custodians have not admitted it
		for _, c := range []struct {
			from, of fsm.NodeID
			name     string
			want     error
		}{
			{"n2", "n2", "vault.example", nil}, {"n2", "n1", "vault.example", policy.ErrDenied},
			{"n2", "n2", "*.example", control.ErrInvalid}, {"n3", "n3", "vault.example", control.ErrNotEnrolled},
		} {
			question, err := control.Encode(certifyQuestion{c.of, []string{c.name}})
			w.must(err)
			_, err = control.Open[[]byte](func() ([]byte, error) { return first.vault.Control.HandlePeer(w.ctx(), c.from, "certify", question) })
			if !errors.Is(err, c.want) {
				t.Errorf("%s asks for %s in the certificate of %s: %v, want %v", c.from, c.name, c.of, err, c.want)
			}
		}
	})
}
