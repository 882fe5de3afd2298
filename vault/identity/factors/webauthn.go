package factors

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-webauthn/webauthn/protocol"
	"github.com/go-webauthn/webauthn/protocol/webauthncose"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	challengeLife = 10 * time.Minute
	maxAnswer     = 16 << 10 // bytes of JSON from a browser

	// A challenge is its time, random bytes, and the MAC over both and the caller.
	timeSize, headSize = 8, 24
)

var algorithms = []protocol.CredentialParameter{
	{Type: protocol.PublicKeyCredentialType, Algorithm: webauthncose.AlgES256},
	{Type: protocol.PublicKeyCredentialType, Algorithm: webauthncose.AlgEdDSA},
	{Type: protocol.PublicKeyCredentialType, Algorithm: webauthncose.AlgRS256},
}

// Party is the relying party at one node.
type Party struct {
	Plane *control.Plane
	// Secret is the same on all members: see members.Keeper.Secret.
	Secret func(purpose string) ([]byte, error)
}

func (p Party) now() fsm.Time {
	now, _ := p.Plane.Clock.Known()
	return fsm.TimeOf(now)
}

// Challenge makes one for the caller's credential.
func (p Party) Challenge(c policy.Principal) ([]byte, error) {
	head := make([]byte, headSize)
	binary.BigEndian.PutUint64(head, uint64(p.now()))
	_, _ = rand.Read(head[timeSize:]) // it never fails
	return p.complete(c, head)
}

func (p Party) complete(c policy.Principal, head []byte) ([]byte, error) {
	secret, err := p.Secret("webauthn-challenge")
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, secret)
	_, _ = fmt.Fprintf(mac, "%x %q %q %x", head, c.ID, c.Serial, c.Key[:])
	return mac.Sum(slices.Clone(head)), nil
}

// asked checks what the browser says it was asked, and where. It returns when the challenge was made, and the page's host with its port.
func (p Party) asked(c policy.Principal, said protocol.CollectedClientData) (made fsm.Time, host string, err error) {
	challenge, _ := base64.RawURLEncoding.DecodeString(said.Challenge)
	if len(challenge) < headSize {
		return 0, "", refused("it does not answer a challenge from this cluster")
	}
	want, err := p.complete(c, challenge[:headSize])
	if err != nil {
		return 0, "", err
	}
	made = fsm.Time(binary.BigEndian.Uint64(challenge))
	page, err := url.Parse(said.Origin)
	switch {
	case !hmac.Equal(challenge, want):
		return 0, "", refused("its challenge was not made for this credential, or a node has left since: try again")
	case p.now().Sub(made) > challengeLife:
		return 0, "", refused("its challenge is older than ten minutes: try again")
	case err != nil || page.Scheme != "https":
		return 0, "", refused("it was not requested by an HTTPS page")
	}
	return made, net.JoinHostPort(page.Hostname(), cmp.Or(page.Port(), "443")), nil
}

func refused(why string) error {
	return &control.Refused{Code: fsm.CodeDenied, Message: "the answer of the security key does not count: " + why}
}

// why is the library's reason, without its copies of what was sent.
func why(err error) string {
	if e := (*protocol.Error)(nil); errors.As(err, &e) {
		return fmt.Sprintf("%.200s", e.Details)
	}
	return "it is malformed"
}

func parse[T any](answer string, by func([]byte, ...protocol.ParseOption) (*T, error)) (*T, error) {
	if len(answer) > maxAnswer {
		return nil, fmt.Errorf("%w: the answer of a security key has at most %d bytes", control.ErrInvalid, maxAnswer)
	}
	// Some authenticators in use do not sort the keys of their CBOR maps.
	parsed, err := by([]byte(answer), protocol.WithResponsePolicy(protocol.ResponsePolicy{AllowNonCanonicalKeyOrder: true}))
	if err != nil {
		return nil, fmt.Errorf("%w: this is not a response from a security key: %s", control.ErrInvalid, why(err))
	}
	return parsed, nil
}

// Add records the credential that a browser has made for a domain, and returns the log index.
func (p Party) Add(ctx context.Context, c policy.Principal, name, domain, answer string) (uint64, error) {
	if _, err := p.Plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.AddSecurityKey{}), fsm.Resource{}); err != nil {
		return 0, err
	}
	made, err := parse(answer, protocol.ParseCredentialCreationResponseBytes)
	if err != nil {
		return 0, err
	}
	said, data := made.Response.CollectedClientData, made.Response.AttestationObject.AuthData
	_, host, err := p.asked(c, said)
	if err != nil {
		return 0, err
	}
	if name, _, _ := net.SplitHostPort(host); !strings.HasSuffix("."+name, "."+domain) {
		return 0, refused("the page is not in its domain")
	}
	_, err = made.Verify(ctx, said.Challenge, domain, []string{said.Origin}, nil, nil, protocol.TopOriginExplicitVerificationMode,
		false, false, true, nil, algorithms, protocol.AttestationPolicy{}, protocol.SignaturePolicy{})
	if err == nil {
		_, err = webauthncose.ParsePublicKey(data.AttData.CredentialPublicKey) // one that cannot be read would lock its holder out
	}
	if err != nil {
		return 0, refused(why(err))
	}
	done, err := p.Plane.OrderOnce(ctx, c, fsm.AddSecurityKey{Key: fsm.SecurityKey{
		ID: data.AttData.CredentialID, Public: data.AttData.CredentialPublicKey, Name: name, Domain: domain, Host: host, Count: data.Counter,
	}})
	return done.Index, err
}

// Verify checks an assertion, and returns until when it counts for the caller's credential.
func (p Party) Verify(ctx context.Context, c policy.Principal, answer string) (until fsm.Time, index uint64, err error) {
	s, err := p.Plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.VerifySecurityKey{}), fsm.Resource{})
	if err != nil {
		return 0, 0, err
	}
	signed, err := parse(answer, protocol.ParseCredentialRequestResponseBytes)
	if err != nil {
		return 0, 0, err
	}
	factor, said := s.Factors().Of(c.ID), signed.Response.CollectedClientData
	i := factor.KeyAt(signed.RawID)
	if i < 0 {
		return 0, 0, fmt.Errorf("%w: this security key is not registered to you", guard.ErrNotFound)
	}
	key := factor.Keys[i]
	made, host, err := p.asked(c, said)
	if err != nil {
		return 0, 0, err
	}
	if host != key.Host && !ofANode(s, host) { // any other server in the domain, or at another port, can have the key sign, too
		return 0, 0, refused("the page is neither a node's, nor that on which the key was added")
	}
	err = signed.Verify(said.Challenge, key.Domain, "", []string{said.Origin}, nil, nil, protocol.TopOriginExplicitVerificationMode, false, false, true, key.Public, protocol.SignaturePolicy{})
	if err != nil {
		return 0, 0, refused(why(err))
	}
	done, err := p.Plane.OrderOnce(ctx, c, fsm.VerifySecurityKey{Added: key.Index, Challenge: made, Count: signed.Response.AuthenticatorData.Counter})
	return p.Plane.State().Factors().Until(c.ID, c.Credential), done.Index, err
}

func ofANode(s *fsm.State, host string) bool {
	return slices.ContainsFunc(s.Nodes(), func(n fsm.Node) bool {
		return strings.EqualFold(n.APIAddr, host) || strings.Replace(n.APIAddr, "127.0.0.1:", "localhost:", 1) == host
	})
}
