package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// Lifetimes. What a node shows renews by itself, long before its end.
const (
	AuthorityLife = 20 * 365 * 24 * time.Hour
	// PassingLife is that of the founder's authority, which the cluster replaces as soon as it has a master. Clients that have heard of nothing since must ask for the present one when
	// it ends; their own certificates end sooner.
	PassingLife = 400 * 24 * time.Hour
	// NodeLife is short because whoever took a node away can show its certificate to clients until it ends.
	NodeLife      = 30 * 24 * time.Hour
	MaxClientLife = 398 * 24 * time.Hour
	// maxRequest bounds a certificate signing request.
	maxRequest = 8 << 10
)

// ErrRequest: a certificate signing request is not acceptable.
var ErrRequest = errors.New("pki: the certificate request is not acceptable")

// Authority signs the certificates by which clients know nodes.
type Authority struct {
	hsm.Redacted
	Certificate *x509.Certificate
	Key         crypto.Signer
}

// ID is a SPIFFE id: spiffe://Cluster/Role/Name.
type ID struct{ Cluster, Role, Name string }

// URI of the id.
func (i ID) URI() *url.URL {
	return &url.URL{Scheme: "spiffe", Host: i.Cluster, Path: "/" + i.Role + "/" + i.Name}
}

func (i ID) String() string { return i.URI().String() }

// ParseID reads the one URI of a certificate. It must be exactly what URI makes of the id: a user, a query or an escape in it would
// be another name in the log and in other programs, and the same one here.
func ParseID(c *x509.Certificate) (ID, error) {
	if len(c.URIs) != 1 || c.URIs[0].Scheme != "spiffe" {
		return ID{}, errors.New("pki: the certificate does not carry exactly one spiffe:// name")
	}
	u := c.URIs[0]
	role, name, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	id := ID{Cluster: u.Host, Role: role, Name: name}
	if id.Cluster == "" || role == "" || name == "" || strings.Contains(name, "/") || id.String() != u.String() {
		return ID{}, fmt.Errorf("pki: %q is not spiffe://CLUSTER/ROLE/NAME", u)
	}
	return id, nil
}

// NewAuthority makes an authority of a cluster, whose certificate the key itself signs. It has always begun: clients would refuse one that was made while the clocks were ahead, and all nodes
// with it, until they are there.
func NewAuthority(cluster string, key crypto.Signer, life time.Duration, now time.Time) (*Authority, error) {
	t, err := template(now, life)
	if err != nil {
		return nil, err
	}
	id := sha256.Sum256(t.SerialNumber.Bytes())
	// Each has a name of its own, so that whoever verifies a chain takes none for another.
	t.Subject = pkix.Name{CommonName: fmt.Sprintf("Conclave CA %x", id[:4]), Organization: []string{cluster}}
	t.NotBefore = time.Unix(0, 0).UTC()
	t.IsCA, t.BasicConstraintsValid = true, true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	c, err := create(t, t, key.Public(), key)
	return &Authority{Certificate: c, Key: key}, err
}

// VouchFor signs the certificate of the authority that follows: who trusts this one then trusts that, until this one's end.
func (a *Authority) VouchFor(next *x509.Certificate) (*x509.Certificate, error) {
	return create(&x509.Certificate{
		SerialNumber: next.SerialNumber, Subject: next.Subject, NotBefore: next.NotBefore, NotAfter: earlier(next.NotAfter, a.Certificate.NotAfter),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: next.KeyUsage, SubjectKeyId: next.SubjectKeyId,
	}, a.Certificate, next.PublicKey, a.Key)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func create(t, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key, by)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	return x509.ParseCertificate(der)
}

// IssueNode signs a node's certificate, which it shows to clients; hosts are put in for programs that insist on a host name.
func (a *Authority) IssueNode(id ID, key crypto.PublicKey, hosts []string, now time.Time) (*x509.Certificate, error) {
	t, err := template(now, NodeLife)
	if err != nil {
		return nil, err
	}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if h != "" {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	t.NotAfter = earlier(t.NotAfter, a.Certificate.NotAfter)
	return sign(t, id, key, a.Certificate, a.Key)
}

// NewClient makes the certificate by which a client shows its key. TLS wants a signature on it, but nobody's counts: the cluster has recorded the key. So it is
// made by a key that is forgotten at once. The caller chooses the serial, so that a repeated request gets the same one.
func NewClient(id ID, key crypto.PublicKey, serial [16]byte, life time.Duration, now time.Time) (*x509.Certificate, error) {
	return signUnchained(newTemplate(serial, now, life), id, key)
}

func signUnchained(t *x509.Certificate, id ID, key crypto.PublicKey) (*x509.Certificate, error) {
	forgotten, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return sign(t, id, key, &x509.Certificate{Subject: pkix.Name{CommonName: "nobody: the cluster knows the key"}}, forgotten)
}

func sign(t *x509.Certificate, id ID, key crypto.PublicKey, parent *x509.Certificate, by crypto.Signer) (*x509.Certificate, error) {
	t.Subject = pkix.Name{CommonName: cmp.Or(t.Subject.CommonName, id.Name), OrganizationalUnit: []string{id.Role}}
	t.URIs = []*url.URL{id.URI()}
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.BasicConstraintsValid = true
	return create(t, parent, key, by)
}

// template has a random serial of 128 bits (RFC 5280 §4.1.2.2 allows 20 octets) and whole seconds, as X.509 has them.
func template(now time.Time, life time.Duration) (*x509.Certificate, error) {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return nil, err
	}
	return newTemplate(b, now, life), nil
}

func newTemplate(serial [16]byte, now time.Time, life time.Duration) *x509.Certificate {
	serial[0] = serial[0]&0x7f | 0x40 // positive, and always sixteen bytes long
	now = now.UTC().Truncate(time.Second)
	return &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), NotBefore: now.Add(-warrant.Backdate), NotAfter: now.Add(life)}
}

// Serial is the serial number as the state machine keeps it.
func Serial(c *x509.Certificate) string { return hex.EncodeToString(c.SerialNumber.Bytes()) }

// SerialOf reads a serial number as any tool writes it (0A:BC, 0xabc, ABC), and gives the form in which the state has it. What is none stays as it is.
func SerialOf(text string) string {
	s := strings.ToLower(strings.ReplaceAll(strings.TrimSpace(text), ":", ""))
	n, ok := new(big.Int).SetString(strings.TrimPrefix(s, "0x"), 16)
	if !ok || n.Sign() <= 0 || strings.ContainsAny(s, "_+") {
		return text
	}
	return hex.EncodeToString(n.Bytes())
}

// Fingerprint is the SHA-256 of the public key (SubjectPublicKeyInfo), as the state machine keeps it.
// The key is encoded anew: parsers accept bytes after an RSA key, by which a stolen one would pass for another.
func Fingerprint(c *x509.Certificate) [32]byte {
	spki, err := x509.MarshalPKIXPublicKey(c.PublicKey)
	if err != nil { // of a kind that proves nothing here
		spki = c.RawSubjectPublicKeyInfo
	}
	return sha256.Sum256(spki)
}

// ParseRequest checks a PKCS#10 request: its signature, and that its key is P-256, P-384 or Ed25519. Names in it are ignored:
// whoever signs decides the name.
func ParseRequest(der []byte) (*x509.CertificateRequest, error) {
	return parseRequest(der, checkSigningKey)
}

func parseRequest(der []byte, checkKey func(*x509.CertificateRequest) error) (*x509.CertificateRequest, error) {
	if len(der) > maxRequest {
		return nil, fmt.Errorf("%w: %d bytes; the limit is %d", ErrRequest, len(der), maxRequest)
	}
	r, err := textfile.ParseRequest(der)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, fmt.Errorf("%w: its signature: %w", ErrRequest, err)
	}
	if err := checkKey(r); err != nil {
		return nil, err
	}
	return r, nil
}

// checkSigningKey allows the keys that can sign warrants.
func checkSigningKey(r *x509.CertificateRequest) error {
	if k, ok := r.PublicKey.(*ecdsa.PublicKey); ok && k.Curve != elliptic.P256() && k.Curve != elliptic.P384() {
		return fmt.Errorf("%w: curve %s; use P-256", ErrRequest, k.Curve.Params().Name)
	}
	if r.PublicKeyAlgorithm != x509.ECDSA && r.PublicKeyAlgorithm != x509.Ed25519 {
		return fmt.Errorf("%w: a %s key; use P-256", ErrRequest, r.PublicKeyAlgorithm)
	}
	return nil
}

// RoleCustodian is the role in the name of a certificate that a custodian's program makes for itself: the roster has its key.
const RoleCustodian = "custodian"

// noEnd is RFC 5280's date of a certificate that has no end (§4.1.2.5): the roster says how long a custodian is one.
var noEnd = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// Custodian makes the certificate by which a custodian's program shows its signing key.
func Custodian(cluster, name string, key crypto.Signer) (tls.Certificate, error) {
	id := ID{Cluster: cluster, Role: RoleCustodian, Name: name}
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: noEnd, Subject: pkix.Name{CommonName: name, OrganizationalUnit: []string{RoleCustodian}}, URIs: []*url.URL{id.URI()},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("pki: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// Trusted are authorities that somebody believes, at least one.
type Trusted []*x509.Certificate

// ParseTrusted reads a file of PEM certificates.
func ParseTrusted(text []byte) (Trusted, error) {
	all, err := textfile.Certificates(text)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	return all, nil
}

// Cluster is of which cluster the first of them is.
func (t Trusted) Cluster() (string, error) {
	if len(t[0].Subject.Organization) != 1 {
		return "", errors.New("pki: the certificate is not a cluster CA certificate")
	}
	return t[0].Subject.Organization[0], nil
}

// With adds the authorities among others for which a trusted one vouches, directly or by another of them.
func (t Trusted) With(others []*x509.Certificate) Trusted {
	all, known := slices.Clip(t), 0
	for known != len(all) {
		known = len(all)
		for _, c := range others {
			if c.IsCA && !slices.ContainsFunc(all, c.Equal) && all.Signed(c) == nil {
				all = append(all, c)
			}
		}
	}
	return all
}

// Has reports whether one of them has a key.
func (t Trusted) Has(key crypto.PublicKey) bool {
	return slices.ContainsFunc(t, func(a *x509.Certificate) bool {
		k, ok := a.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && k.Equal(key)
	})
}

// Signed says why none of them has signed a certificate; nil if one has. Dates do not matter. That is for those who ask whether something was true when it was signed, and for
// custodians, who must reach a cluster that was off for longer than its certificates last.
func (t Trusted) Signed(c *x509.Certificate) error {
	for _, a := range t {
		if c.CheckSignatureFrom(a) == nil {
			return nil
		}
	}
	return fmt.Errorf("pki: the certificate of %s is not signed by a trusted CA", c.Subject)
}
