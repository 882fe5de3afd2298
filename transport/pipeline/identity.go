package pipeline

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// visitor is who calls, and what the logs say of him. Each connection has one: its certificate is looked at once, after the handshake.
type visitor struct {
	credentials.CommonAuthInfo
	door    string // protocol, as the usage log calls it
	remote  net.Addr
	address string     // remote, as a text
	from    netip.Addr // of remote; zero if that is no IP address
	shown   bool       // a certificate, which the handshake accepted
	name    string     // in the certificate, good or not; for logs only
	serial  string
	who     policy.Principal
	err     error     // why who is nobody
	until   time.Time // the certificate is good, in the holder's own words; the state has the same, or the credential is nobody's. A connection may outlive it
	clock   clock
	foreign bool              // the certificate names nobody of the cluster
	judged  uint64            // the newest rule of a foreign authority when the connection was made
	state   func() *fsm.State // of who is foreign
	proved  [32]byte          // hash of the public key that the handshake proved
	secret  *[32]byte         // hash of the API token that the request carried; such a visitor is that request's alone
	unbound []byte            // DER of the certificate, if it is a migrated one that had no recorded key when the connection was made
	origin  *Origin           // of a request that passed RunAs; such a visitor is that request's alone
	revoked bool              // serial is that of a revoked AWS credential, whose signature nobody can check
	noted   atomic.Uint64     // see noteCredential
	conn    *apiConn
	exit    *exit // of the connection
}

// AuthType implements credentials.AuthInfo.
func (*visitor) AuthType() string { return "tls" }

const (
	doorGRPC = "grpc"
	doorHTTP = "http"
)

// clock tells the time as the nodes agree on it, and whether this one has heard enough of them: see control.Clock.Known.
type clock func() (now time.Time, sure bool)

// newVisitor looks at what a handshake proved.
func newVisitor(state tls.ConnectionState, remote net.Addr, now clock) *visitor {
	v := &visitor{clock: now, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, door: doorGRPC, remote: remote, address: remote.String()}
	from, _ := netip.ParseAddrPort(v.address)
	v.from = from.Addr().Unmap().WithZone("")
	if len(state.PeerCertificates) == 0 {
		v.err = fmt.Errorf("%w: no credential was presented; call with a certificate or an API token", policy.ErrUnauthenticated)
		return v
	}
	c := state.PeerCertificates[0]
	v.shown, v.serial, v.name, v.until = true, pki.Serial(c), pki.Serial(c), c.NotAfter
	v.proved = pki.Fingerprint(c)
	id, err := pki.ParseID(c)
	if err != nil && !slices.ContainsFunc(c.URIs, func(u *url.URL) bool { return u.Scheme == "spiffe" }) {
		err = fmt.Errorf("this cluster did not issue the certificate %.80q; get one with conclave kmip client or conclave client-cert issue",
			c.Subject.CommonName)
	}
	if err == nil && v.serial == "" { // a zero: only a node itself has a name and no certificate
		err = errors.New("the certificate has no serial number")
	}
	if err != nil {
		v.err = fmt.Errorf("%w: %w", policy.ErrUnauthenticated, err)
		return v
	}
	v.name = id.String()
	v.who = policy.Principal{ID: fsm.Actor(v.name), Credential: members.CredentialOf(c), Factors: policy.FactorCertificate}
	if id.Role == pki.RoleCustodian { // whose certificate nobody issued: the key is all there is
		v.who.Credential = fsm.Credential{Key: v.who.Key}
	}
	return v
}

// principal is who calls now. When the certificate begins does not matter: it is good from when the cluster recorded it, and nobody asks for one that is good later.
func (v *visitor) principal() (policy.Principal, error) {
	switch {
	case v.who.Vouched == 0 && v.outdated():
		return policy.Principal{}, policy.ErrReconnect
	case v.err != nil:
		return policy.Principal{}, v.err
	}
	switch now, sure := v.clock(); {
	case !now.After(v.until):
		who := v.who
		who.Call = policy.Call{From: v.from, At: fsm.TimeOf(now)}
		return who, nil
	case !sure: // the next node may know better
		return policy.Principal{}, kind.New(kind.Unavailable, fmt.Sprintf("your credential expired on %s according to this node's clock, which "+
			"it has not compared with the other nodes' clocks", plain.Stamp(v.until)), nil)
	}
	return policy.Principal{}, fmt.Errorf("%w: it expired on %s", policy.ErrUnauthenticated, plain.Stamp(v.until))
}

// certificate names the one that the connection has proved; empty if there is none.
func (v *visitor) certificate() string {
	if v.proved == [32]byte{} {
		return ""
	}
	return fmt.Sprintf("%x %s %s", v.proved, v.serial, v.name)
}

// Credential is what a request showed, whether or not it is still valid. Only Caller says who may act.
type Credential struct {
	Holder fsm.Actor
	Until  time.Time
	// Certificate names the one that the connection has proved; empty if there is none.
	Certificate string
}

// CredentialOf returns the credential of the request that ctx belongs to.
func CredentialOf(ctx context.Context) Credential {
	v := visitorOf(ctx)
	return Credential{Holder: v.who.ID, Until: v.until, Certificate: v.certificate()}
}

// nobody calls where there is no connection.
var nobody = &visitor{err: fmt.Errorf("%w: no connection", policy.ErrUnauthenticated)}

// visitorOf is who made the connection by which a call came. Both servers keep him as the peer.
func visitorOf(ctx context.Context) *visitor {
	if p, ok := peer.FromContext(ctx); ok {
		if v, ok := p.AuthInfo.(*visitor); ok {
			return v
		}
	}
	return nobody
}

const (
	protocolGRPC = "h2"
	protocolHTTP = "http/1.1"
)

// serverTLS makes the server's configuration: TLS 1.3 only, with the node's present certificate for each connection. A client may show a certificate, and the handshake proves its key. Whose key that is the state says, and no
// authority: see DESIGN.md. Without one there is nobody, and little to be had.
//
// A client gets the first of alpn that it offers.
func serverTLS(certificate func() *tls.Certificate, alpn []string) *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate(), nil },
		ClientAuth:     tls.RequestClientCert,
		NextProtos:     alpn,
		// Resumption would let a session outlive what the handshake checked.
		SessionTicketsDisabled: true,
	}
}
