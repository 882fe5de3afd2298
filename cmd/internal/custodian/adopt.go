package custodian

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// confirmedCA returns the certificate of the CA that replaces the temporary one. first is the roster of the first ceremony.
//
// The temporary CA has no part in the decision, because its key was in a file. The custodians signed the nodes' identity keys, and each
// node proves its key in a TLS handshake. A majority must agree, since a copy of the first node's files holds that node's key too.
func confirmedCA(ctx context.Context, config func() (client.Config, error), t talk, first fsm.Roster, addresses []string) ([]byte, error) {
	s, err := readStanding(ctx, t)
	if err != nil {
		return nil, err
	}
	if fsm.RosterHash(s.chain[0]) != fsm.RosterHash(first) {
		return nil, fmt.Errorf("%w: the signed roster is not that of the ceremony", ErrShown)
	}
	cfg, err := config()
	if err != nil {
		return nil, err
	}
	addresses = slices.Compact(slices.Sorted(slices.Values(slices.Concat(addresses, cfg.Addresses))))
	var ca []byte
	err = t.until(ctx, func() (string, error) {
		var claims []caClaim
		var silent []string
		for _, address := range addresses {
			if claim, err := askForCA(ctx, cfg, address); err != nil {
				silent = append(silent, address)
			} else {
				claims = append(claims, claim)
			}
		}
		if ca = agreedCA(s.current(), claims); ca == nil {
			return "most nodes to confirm the cluster's own CA (not answering: " + list(silent) + ")", nil
		}
		return "", nil
	})
	return ca, err
}

// caClaim is what one server says is the cluster's CA.
type caClaim struct {
	server    *x509.Certificate // whose key it proved
	authority *vaultpb.AuthorityReply
}

func askForCA(ctx context.Context, cfg client.Config, address string) (caClaim, error) {
	var server atomic.Pointer[x509.Certificate]
	trusted, err := pki.ParseTrusted(cfg.CACert)
	if err != nil {
		return caClaim{}, err
	}
	cfg.Addresses, cfg.Discover, cfg.Logger = []string{address}, false, nil
	cfg.Verify = func(chain []*x509.Certificate) error {
		// The answer must be from the recorded server, even if the client reconnects.
		if !server.CompareAndSwap(nil, chain[0]) && !server.Load().Equal(chain[0]) {
			return errors.New("the certificate changed")
		}
		return trusted.With(chain[1:]).Signed(chain[0]) // this only protects the caller's credential
	}
	c, err := client.New(cfg)
	if err != nil {
		return caClaim{}, err
	}
	defer func() { _ = c.Close() }() // it only read
	ctx, cancel := context.WithTimeout(ctx, silenceTime)
	defer cancel()
	authority, err := c.GetAuthority(ctx, &vaultpb.GetAuthorityRequest{})
	return caClaim{server.Load(), authority}, err
}

// agreedCA returns the CA certificate that more than half of the roster's nodes name. It returns nil if there is none, or while one of
// the nodes that answered has no certificate from a CA in the vault yet.
func agreedCA(r fsm.Roster, claims []caClaim) (agreed []byte) {
	votes := map[string]int{}
	for _, n := range r.Nodes {
		i := slices.IndexFunc(claims, func(c caClaim) bool { return bytes.Equal(c.server.RawSubjectPublicKeyInfo, n.IdentityKey) })
		if i < 0 {
			continue
		}
		a := claims[i].authority
		ca, err := x509.ParseCertificate(a.GetCertificate())
		if err != nil || a.GetKey() == "" || a.GetOutlived() || claims[i].server.CheckSignatureFrom(ca) != nil {
			return nil
		}
		if votes[string(ca.Raw)]++; 2*votes[string(ca.Raw)] > len(r.Nodes) {
			agreed = ca.Raw
		}
	}
	return agreed
}
