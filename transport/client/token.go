package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// How long an API token lasts if its request does not say.
const (
	DefaultTokenTTL              = 30 * 24 * time.Hour
	DefaultAdministratorTokenTTL = time.Hour
)

// NewToken makes an API token and returns its text, which nobody can get again. The secret is made here; the cluster gets its hash.
// The caller is an administrator with a certificate.
func (c *Client) NewToken(ctx context.Context, r *vaultpb.CreateTokenRequest) (token string, record *vaultpb.TokenReply, err error) {
	secret, hash := warrant.NewSecret()
	r = proto.CloneOf(r)
	r.SecretSha256 = hash[:]
	if record, err = c.CreateToken(ctx, r); err != nil {
		return "", nil, err
	}
	return warrant.FormatToken(record.GetToken().GetId(), secret, len(r.GetClientKeySha256()) > 0), record, nil
}

// warrantToken returns a copy of the request with its defaults filled in, signed with the caller's key.
func (c Config) warrantToken(asked *vaultpb.CreateTokenRequest, id string) (any, error) {
	leaf, _, err := c.own()
	if err != nil {
		return nil, err
	}
	r := proto.CloneOf(asked)
	if r.Ttl == nil {
		ttl := DefaultTokenTTL
		if r.GetRole() == "administrator" {
			ttl = DefaultAdministratorTokenTTL
		}
		if r.MaxTtl != nil {
			ttl = min(ttl, r.GetMaxTtl().AsDuration())
		}
		r.Ttl = durationpb.New(ttl)
	}
	if r.MaxTtl == nil {
		r.MaxTtl = r.GetTtl()
	}
	g := warrant.Warrant{
		Issuer: leaf.URIs[0].String(), Request: id, Role: r.GetRole(), Name: r.GetName(), Life: r.GetMaxTtl().AsDuration(), Returning: r.GetReturning(),
		Token: &warrant.Terms{TTL: r.GetTtl().AsDuration(), Networks: r.GetNetworks(), Keys: r.GetKeys()},
	}
	copy(g.Key[:], r.GetSecretSha256())
	g.Token.AWS = r.GetAwsSecret() != ""
	copy(g.Token.ClientKey[:], r.GetClientKeySha256())
	signature, err := g.Sign(c.Certificate.PrivateKey)
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("a token is made with your signature: %v", err), nil)
	}
	r.SigningKey, r.Signature = signature.Key, signature.Value
	return r, nil
}

// LoadToken fills APIToken from a file. A client that was made so reads the file again when its token is refused.
func (c *Config) LoadToken(file string) error {
	if _, _, err := warrant.ParseToken(file); err == nil { // the error of os.Open would show it
		return fmt.Errorf("%w: a token was given where the name of its file belongs", ErrConfig)
	}
	f, err := c.opener()(file)
	if err != nil {
		return fmt.Errorf("%w: API token: %w", ErrConfig, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 1<<10))
	token := strings.TrimSpace(string(textfile.Unmarked(text)))
	if err == nil {
		_, _, err = warrant.ParseToken(token)
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrConfig, file, err)
	}
	c.APIToken, c.tokenFile = token, file
	return nil
}

// showToken returns what the handshake shows, and what each call carries. A token that is not bound is proved by the handshake and never sent: a machine that has left
// the cluster can pass for a node until its certificate ends, and must learn nothing.
func (c Config) showToken() (tls.Certificate, bearer, error) {
	id, key := warrant.TokenKey(c.APIToken)
	if key == nil {
		return c.Certificate, bearer{"authorization": "Bearer " + c.APIToken}, nil
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "API token"}} // only its key is looked at
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, bearer{"authorization": "Proof " + id}, err
}

// bearer is the metadata that every call with an API token has.
type bearer map[string]string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return b, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (bearer) RequireTransportSecurity() bool { return true }
