package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sharedKey never ends. The consumers whose credentials do end all use it.
const sharedKey = "shared"

func (c *agingCompany) newHost() string {
	c.hosts++
	return fmt.Sprintf("10.1.%d.%d", c.hosts/256, c.hosts%256)
}

func (c *agingCompany) clientTLS(shown ...tls.Certificate) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.ca)
	return &tls.Config{RootCAs: roots, Certificates: shown, CurvePreferences: []tls.CurveID{tls.CurveP256}} // the fastest
}

func (c *agingCompany) callGRPC(host string, shown tls.Certificate) error {
	api, err := client.New(client.Config{Addresses: []string{c.anyNode()}, CACert: c.ca, Certificate: shown, Dial: c.net.Host(host).Dial})
	if err != nil {
		return err
	}
	defer func() { _ = api.Close() }()
	_, err = api.Encrypt(c.ctx(), &vaultpb.EncryptRequest{Name: sharedKey, Plaintext: jobMessage})
	return err
}

func (c *agingCompany) callKMIP(host string, shown tls.Certificate) error {
	config := c.clientTLS(shown)
	config.ServerName = string(oneOf(c.random, c.ids()))
	plain, err := c.net.Host(host).Dial(c.ctx(), config.ServerName+kmipPort)
	c.must(err)
	conn := tls.Client(plain, config)
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write(kmipclient.Request(2, kmipclient.Operation(ttlv.OpLocate)).Encode()); err != nil {
		return err
	}
	data, err := ttlv.Read(conn, ttlv.TagResponseMessage, 1<<20)
	if err != nil {
		return err
	}
	response, err := ttlv.Decode(data)
	c.must(err)
	_, err = kmipclient.Result(response.Find(ttlv.TagBatchItem))
	return err
}

func (c *agingCompany) newPost(path, body string) *http.Request {
	r, err := http.NewRequestWithContext(c.ctx(), http.MethodPost, "https://"+c.anyNode()+path, strings.NewReader(body))
	c.must(err)
	r.Header.Set("Content-Type", "application/json")
	return r
}

func (c *agingCompany) send(host string, r *http.Request, shown ...tls.Certificate) ([]byte, error) {
	transport := &http.Transport{
		TLSClientConfig: c.clientTLS(shown...), DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.net.Host(host).Dial(ctx, address)
		},
	}
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", answer.Status, body)
	}
	return body, err
}

func (c *agingCompany) callREST(host string, shown tls.Certificate) error {
	_, err := c.send(host, c.newPost("/api/v1/keys/"+sharedKey+":encrypt", `{"plaintext": "aGk="}`), shown)
	return err
}

func (c *agingCompany) postVault(host, token, path, body string) error {
	r := c.newPost("/v1/"+path, body)
	r.Header.Set("X-Vault-Token", token)
	_, err := c.send(host, r)
	return err
}

func (c *agingCompany) callTransit(t *tokenHolder) error {
	return c.postVault(t.host, t.secret, "transit/encrypt/"+sharedKey, `{"plaintext": "aGk="}`)
}

func (c *agingCompany) callAppRole(t *tokenHolder) error {
	body, err := c.send(t.host, c.newPost("/v1/auth/approle/login", fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, t.name, t.secret)))
	if err != nil {
		return err
	}
	var login struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	c.must(json.Unmarshal(body, &login))
	return c.callTransit(&tokenHolder{host: t.host, secret: login.Auth.Token})
}

func (c *agingCompany) callKMS(host, accessKeyID, secret string) error {
	const body = `{"KeyId": "alias/` + sharedKey + `", "Plaintext": "aGk="}`
	r := c.newPost("/", body)
	r.Header.Set("Content-Type", aws.KMSContentType)
	r.Header.Set("X-Amz-Target", aws.KMSTarget+"Encrypt")
	aws.Sign(r, []byte(body), aws.ServiceKMS, accessKeyID, secret, time.Now())
	_, err := c.send(host, r)
	return err
}
