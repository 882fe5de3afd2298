package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// errNotANode: the server's certificate is not that of a node of the expected cluster.
var errNotANode = errors.New("the server's certificate is refused")

// tlsConfig makes the client half of mutual TLS 1.3. The host name is not checked, deliberately: a node's name is the URI SAN
// spiffe://CLUSTER/node/NAME, the cluster's CA signs it for nothing else, and nodes move between addresses and stand behind
// forwarded ports. InsecureSkipVerify only turns off the check that we replace: verifyNode does the chain, the validity, the usage
// and the role.
func (c Config) tlsConfig() (*tls.Config, error) {
	roots, err := c.roots()
	if err != nil {
		return nil, err
	}
	cluster := c.ClusterID
	if cluster == "" {
		cluster = clusterOf(c.Certificate)
	}
	verify := c.Verify
	if verify == nil {
		verify = func(chain []*x509.Certificate) error { return c.verifyChain(chain, roots) }
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true,
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyNode(s.PeerCertificates, verify, cluster) },
		// Always our certificate, even when the node names other CAs: then it can say what it does not like about it,
		// instead of reporting that none came.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Certificate, nil },
	}, nil
}

// formerAuthority: the founder had the first one's key in a file, and one is replaced when a node was stolen.
const formerAuthority = "the CA certificate is from a former CA of this cluster, and anyone who kept its key can impersonate a node. " +
	"Get the current one: conclave client-cert authority --out ca.crt"

// verifyChain is X.509's: a server certificate that has not ended. Between it and the roots may stand the words of former authorities for later ones. One that begins later than now
// says that a clock is or was wrong, this machine's or the nodes'; nobody is kept out by it, because a node's certificate is good from when it was signed.
func (c Config) verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	now := time.Now()
	if chain[0].NotBefore.After(now) {
		now = chain[0].NotBefore
	}
	intermediates := x509.NewCertPool()
	for _, between := range chain[1:] {
		intermediates.AddCert(between)
	}
	verified, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	if err == nil && !slices.ContainsFunc(verified, func(way []*x509.Certificate) bool { return len(way) == 2 }) {
		c.Logger.Warn(formerAuthority)
	}
	return err
}

// verifyNode accepts a chain that verify accepts and whose leaf has exactly one identity, that of a node; of cluster, unless that is empty.
func verifyNode(chain []*x509.Certificate, verify func([]*x509.Certificate) error, cluster string) error {
	if len(chain) == 0 {
		return fmt.Errorf("%w: it sent none", errNotANode)
	}
	id, err := parseIdentity(chain[0])
	if refused := verify(chain); refused != nil {
		if bytes.Equal(chain[0].RawIssuer, chain[0].RawSubject) && err == nil && id.role == "node" && (cluster == "" || id.cluster == cluster) {
			return fmt.Errorf("%w: node %s has no certificate from the cluster's CA, so it is the witness, or not admitted yet; "+
				"call another node, or have custodians admit it with: %s. If it was just restored or recovered, it only needs: "+
				"conclave unseal", errNotANode, id.name,
				suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(id.name)))
		}
		return fmt.Errorf("%w: %w", errNotANode, refused)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errNotANode, err)
	case id.role != "node":
		return fmt.Errorf("%w: it is that of a %s, not of a node", errNotANode, id.role)
	case cluster != "" && id.cluster != cluster:
		return fmt.Errorf("%w: it belongs to cluster %q, not %q", errNotANode, id.cluster, cluster)
	}
	return nil
}

type identity struct{ cluster, role, name string }

// parseIdentity reads spiffe://CLUSTER/ROLE/NAME. Exactly one URI: with two, each side might believe another one.
func parseIdentity(c *x509.Certificate) (identity, error) {
	if len(c.URIs) != 1 {
		return identity{}, fmt.Errorf("it has %d URI names, exactly one is needed", len(c.URIs))
	}
	return splitIdentity(c.URIs[0])
}

func splitIdentity(u *url.URL) (identity, error) {
	role, name, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	if u.Scheme != "spiffe" || u.Host == "" || !ok || role == "" || name == "" || strings.Contains(name, "/") {
		return identity{}, fmt.Errorf("its name %q is not spiffe://CLUSTER/ROLE/NAME", u)
	}
	return identity{u.Host, role, name}, nil
}

// clusterOf is the cluster that the caller's certificate names; empty if there is none. A certificate of a company's own authority can look the same and names
// that one's trust domain, but only a cluster's has role and name in its subject, too.
func clusterOf(pair tls.Certificate) string {
	if len(pair.Certificate) == 0 {
		return ""
	}
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return ""
	}
	id, err := parseIdentity(leaf)
	if err != nil || leaf.Subject.CommonName != id.name || !slices.Equal(leaf.Subject.OrganizationalUnit, []string{id.role}) {
		return ""
	}
	return id.cluster
}
