package e2e_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// mixedTraffic is the clients of an endurance run. It leaves out the agent, the Kubernetes plugin and the PKCS #11 and ACME servers,
// which are separate processes that call a node's API.
type mixedTraffic struct {
	admins, users map[*member]*client.Client // they stay connected for the whole run
	kmipAddresses map[*member]string
	user          client.Config
	roots         *x509.CertPool
	browser       *http.Client // has the administrator's certificate
	provider      *ecdsa.PrivateKey

	token, awsID, awsSecret string
	keyID, objectID, wallet string
}

// trafficIssuer is never contacted, because the provider has fixed keys.
const trafficIssuer = "https://issuer.invalid"

const trafficRules = `period: 1h
chains:
  - chain_id: 1
    fees: {per_transaction: "1", per_period: "1000"}
    limits: [{asset: ETH, to: any, per_period: "1000"}]
`

func newMixedTraffic(b *testing.B, c *devCluster) *mixedTraffic {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	provider, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	public, err := x509.MarshalPKIXPublicKey(provider.Public())
	check(err)
	for _, args := range [][]string{
		{"key", "create", "app/data", "--algorithm", "aes-256-gcm"},
		{"key", "create", "app/signing", "--algorithm", "ed25519"},
		{"key", "create", "drill", "--algorithm", "ed25519"},
		{"wallet", "create", "wallet", "--chain", "ethereum", "--rules", file(b, []byte(trafficRules))},
		{"tang", "create", "disk", "--from", "127.0.0.0/8"},
		{"ca", "create", "root", "--subject", "CN=Endurance", "--publish", trafficIssuer},
		{"provider", "add", "ci", "--issuer", trafficIssuer, "--audience", "conclave", "--max-life", "2m",
			"--jwks-file", file(b, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))},
		{"grant", "demo", "user", "app"},
		{"grant", "ci/job", "user", "app"},
		{"grant", "demo", "sign", "wallet"},
		{"grant", "demo", string(fsm.OpFetch), "kmip/demo"},
	} {
		c.admin.ok(b, args...)
	}
	m := &mixedTraffic{
		admins: map[*member]*client.Client{}, users: map[*member]*client.Client{}, kmipAddresses: map[*member]string{},
		roots: x509.NewCertPool(), provider: provider,
		objectID: c.admin.field(b, "id", "kmip", "create", "table", "--folder", "kmip/demo"),
		keyID:    c.admin.field(b, "id", "key", "show", "app/data"),
		token:    strings.TrimSpace(c.admin.revealing().ok(b, "token", "create", "--name", "demo", "--ttl", "30d", "--out", "-").out),
	}
	c.admin.ok(b, "backup", "save", filepath.Join(b.TempDir(), "first.backup"))
	m.wallet = c.admin.field(b, "address", "wallet", "address", "wallet")
	for i, n := range c.nodes {
		m.admins[n], m.users[n] = c.sdk(b, c.admin, n.api), c.sdk(b, c.user, n.api)
		m.kmipAddresses[n] = strings.Split(c.admin.env["CONCLAVE_KMIP_ADDR"], ",")[i]
	}
	secret, made, err := m.admins[c.nodes[0]].NewAWSCredential(b.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "demo"})
	check(err)
	m.awsID, m.awsSecret = made.GetToken().GetAccessKeyId(), secret
	check(m.user.LoadFiles(c.user.env["CONCLAVE_CACERT"], c.user.env["CONCLAVE_CERT"], c.user.env["CONCLAVE_KEY"]))
	m.roots.AppendCertsFromPEM(m.user.CACert)
	admin, err := tls.LoadX509KeyPair(c.admin.env["CONCLAVE_CERT"], c.admin.env["CONCLAVE_KEY"])
	check(err)
	m.browser = &http.Client{Transport: &http.Transport{TLSClientConfig: m.tlsConfig(admin)}}
	b.Cleanup(m.browser.CloseIdleConnections)
	return m
}

func (m *mixedTraffic) tlsConfig(own ...tls.Certificate) *tls.Config {
	return &tls.Config{RootCAs: m.roots, Certificates: own, MinVersion: tls.VersionTLS13}
}

// activities have periods that seldom coincide with a sample. The number of rotations does not depend on the length of the run,
// because a key has at most 1,000 versions.
func (m *mixedTraffic) activities(length time.Duration) []activity {
	const often, seldom = 1100 * time.Millisecond, 7 * time.Second
	return []activity{
		{"gRPC", often / 4, m.useKeys},
		{"gRPC connection", often, m.connect},
		{"REST, Vault and publishing", often, m.overHTTP(m.tokenCalls)},
		{"AWS KMS and XKS", often, m.overHTTP(m.awsCalls)},
		{"KMIP", often, m.kmip},
		{"abandoned connection", often, m.abandon},
		{"Tang", 2 * often, m.tang},
		{"login", 2 * often, m.login},
		{"Ethereum", seldom, m.overHTTP(m.ethereumCalls)},
		{"console", seldom, m.console},
		{"watch and suspension", seldom, m.suspend},
		{"rotation", max(length/230, seldom), m.rotate},
		{"backup", max(length/70, seldom), m.backup},
	}
}

// useKeys makes enough concurrent calls for the client to open a stream.
func (m *mixedTraffic) useKeys(ctx context.Context, n *member, _ int) error {
	var calls errgroup.Group
	for range 8 {
		calls.Go(func() error {
			sealed, err := m.users[n].Encrypt(ctx, &vaultpb.EncryptRequest{Name: "app/data", Plaintext: []byte("x")})
			if err == nil {
				_, err = m.users[n].Decrypt(ctx, &vaultpb.DecryptRequest{Name: "app/data", Ciphertext: sealed.GetCiphertext()})
			}
			return err
		})
	}
	return calls.Wait()
}

func (m *mixedTraffic) connect(ctx context.Context, n *member, turn int) error {
	return signAndBeRefused(ctx, m.user, n, turn)
}

// signAndBeRefused uses a new connection. Each refusal is for a new name, which would fill a table that is keyed by names.
func signAndBeRefused(ctx context.Context, cfg client.Config, n *member, turn int) error {
	cfg.Addresses = []string{n.api}
	api, err := client.New(cfg)
	if err != nil {
		return err
	}
	_, err = api.Sign(ctx, &vaultpb.SignRequest{Name: "app/signing", Data: []byte("x")})
	_, refusal := api.Sign(ctx, &vaultpb.SignRequest{Name: fmt.Sprint("absent/", turn), Data: []byte("x")})
	if kind.Of(refusal) != kind.Denied {
		err = errors.Join(err, errors.New("an absent key was not denied"), refusal)
	}
	return errors.Join(err, api.Close())
}

// login leaves its session to expire.
func (m *mixedTraffic) login(ctx context.Context, n *member, turn int) error {
	token, _, err := m.users[n].NewSession(ctx, "ci", func([32]byte) (string, error) {
		return jwt.NewWithClaims(jwt.SigningMethodES256, jwt.RegisteredClaims{
			Issuer: trafficIssuer, Subject: "job", Audience: []string{"conclave"}, ID: fmt.Sprint(turn),
			IssuedAt: jwt.NewNumericDate(time.Now()), ExpiresAt: jwt.NewNumericDate(time.Now().Add(2 * time.Minute)),
		}).SignedString(m.provider)
	})
	if err != nil {
		return err
	}
	return signAndBeRefused(ctx, client.Config{CACert: m.user.CACert, APIToken: token}, n, turn)
}

func (m *mixedTraffic) rotate(ctx context.Context, n *member, turn int) error {
	_, err := m.admins[n].RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: []string{"app/data", "app/signing"}[turn%2]})
	return err
}

func (m *mixedTraffic) backup(ctx context.Context, n *member, _ int) error {
	_, err := m.admins[n].SaveBackup(ctx, io.Discard)
	return err
}

// suspend suspends and resumes a key while a watch is open, and then abandons the watch.
func (m *mixedTraffic) suspend(ctx context.Context, n *member, _ int) error {
	change := func(action vaultpb.KeyAction) error {
		_, err := m.admins[n].ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: "drill", Action: action, Reason: "a drill"})
		return err
	}
	for _, err := range m.admins[n].Watch(ctx, &vaultpb.WatchRequest{FromNow: true}) {
		return errors.Join(err, change(vaultpb.KeyAction_KEY_ACTION_SUSPEND), change(vaultpb.KeyAction_KEY_ACTION_RESUME))
	}
	return errors.New("the watch sent nothing")
}

func (m *mixedTraffic) kmip(ctx context.Context, n *member, turn int) error {
	const minor = 4
	conn, err := kmipclient.Dial(ctx, m.kmipAddresses[n], m.tlsConfig(m.user.Certificate))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // after the turn, or to interrupt a call that hangs
	_, err = conn.Call(minor, ttlv.OpGet, ttlv.Text(ttlv.TagUniqueIdentifier, m.objectID))
	_, refusal := conn.Call(minor, ttlv.OpGet, ttlv.Text(ttlv.TagUniqueIdentifier, fmt.Sprint("absent-", turn)))
	if failure := new(kmipclient.Failure); !errors.As(refusal, &failure) {
		return errors.Join(err, errors.New("an absent object was not refused"), refusal)
	}
	return err
}

// abandon disconnects before the TLS handshake, as a load balancer's probe does.
func (m *mixedTraffic) abandon(ctx context.Context, n *member, turn int) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", []string{n.api, m.kmipAddresses[n]}[turn/2%2])
	if err != nil {
		return err
	}
	return conn.Close()
}

// webCall is a GET, or a POST if it has a body.
type webCall struct {
	path, body string
	prepare    func(*http.Request) // optional
	want       int                 // the status
	contains   string              // what the reply must contain
}

func (c webCall) send(ctx context.Context, web *http.Client, n *member) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+n.api+c.path, strings.NewReader(c.body))
	if err != nil {
		return nil, err
	}
	if c.body != "" {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/json")
	}
	if c.prepare != nil {
		c.prepare(r)
	}
	reply, err := web.Do(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(reply.Body)
	if err == nil && (reply.StatusCode != c.want || !strings.Contains(string(body), c.contains)) {
		err = fmt.Errorf("%s: %s: %.200q", c.path, reply.Status, body)
	}
	return body, errors.Join(err, reply.Body.Close())
}

// overHTTP makes each turn's calls on a new connection.
func (m *mixedTraffic) overHTTP(calls func(turn int) []webCall) func(context.Context, *member, int) error {
	return func(ctx context.Context, n *member, turn int) error {
		web := &http.Client{Transport: &http.Transport{TLSClientConfig: m.tlsConfig()}}
		defer web.CloseIdleConnections()
		return sendWebCalls(ctx, web, n, calls(turn))
	}
}

func sendWebCalls(ctx context.Context, web *http.Client, n *member, calls []webCall) error {
	var errs []error
	for _, call := range calls {
		_, err := call.send(ctx, web, n)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (m *mixedTraffic) bearer(r *http.Request) { r.Header.Set("Authorization", "Bearer "+m.token) }

func (m *mixedTraffic) tokenCalls(turn int) []webCall {
	const plaintext = `{"plaintext":"eA=="}`
	return []webCall{
		{path: "/api/v1/keys/app/data:encrypt", body: plaintext, prepare: m.bearer, want: http.StatusOK},
		{path: fmt.Sprint("/api/v1/keys/absent/", turn), prepare: m.bearer, want: http.StatusForbidden},
		{path: "/v1/app/encrypt/data", body: plaintext, prepare: m.bearer, want: http.StatusOK},
		{path: "/v1/app/encrypt/data", body: plaintext, want: http.StatusForbidden},
		{path: "/ca/root/-/1.crl", want: http.StatusOK},
		{path: fmt.Sprint("/absent-", turn), want: http.StatusNotFound},
	}
}

func (m *mixedTraffic) awsCalls(turn int) []webCall {
	const kms = `{"KeyId":"alias/app/data","Plaintext":"eA=="}`
	xks := fmt.Sprintf(`{"requestMetadata":{"kmsRequestId":"%d","kmsOperation":"Encrypt","awsPrincipalArn":"role-%[1]d"},`+
		`"plaintext":"eA==","encryptionAlgorithm":"AES_GCM"}`, turn)
	return []webCall{
		{path: "/", body: kms, want: http.StatusOK, prepare: func(r *http.Request) {
			r.Header = http.Header{"Content-Type": {aws.KMSContentType}, "X-Amz-Target": {aws.KMSTarget + "Encrypt"}}
			aws.Sign(r, []byte(kms), aws.ServiceKMS, m.awsID, m.awsSecret, time.Now())
		}},
		{path: aws.XKSPath + "/keys/" + m.keyID + "/encrypt", body: xks, want: http.StatusOK, prepare: func(r *http.Request) {
			aws.Sign(r, []byte(xks), aws.ServiceXKS, m.awsID, m.awsSecret, time.Now())
		}},
	}
}

func (m *mixedTraffic) ethereumCalls(turn int) []webCall {
	body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"eth_signTransaction","params":[{"from":%q,"to":"0x%s",`+
		`"chainId":"0x1","nonce":"%#x","gas":"0x5208","gasPrice":"0x1","value":"0x1"}]}`, m.wallet, strings.Repeat("2", 40), turn)
	return []webCall{{path: "/rpc/ethereum", body: body, prepare: m.bearer, want: http.StatusOK, contains: `"result"`}}
}

// tang fetches the advertisement, and asks for an exchange with the advertised key.
func (m *mixedTraffic) tang(ctx context.Context, n *member, _ int) error {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: m.tlsConfig()}}
	defer web.CloseIdleConnections()
	body, err := webCall{path: "/tang/disk/adv", want: http.StatusOK}.send(ctx, web, n)
	if err != nil {
		return err
	}
	signed, err := jose.ParseSignedJSON(string(body), []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return err
	}
	var set jose.JSONWebKeySet
	err = json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &set)
	at := slices.IndexFunc(set.Keys, func(k jose.JSONWebKey) bool { return k.Algorithm == "ECMR" })
	if err != nil || at < 0 {
		return errors.Join(errors.New("no exchange key is advertised"), err)
	}
	thumbprint, err := set.Keys[at].Thumbprint(crypto.SHA256)
	if err != nil {
		return err
	}
	point, err := jose.JSONWebKey{Key: m.provider.Public(), Algorithm: "ECMR"}.MarshalJSON() // any P-256 point will do
	if err != nil {
		return err
	}
	path := "/tang/disk/rec/" + base64.RawURLEncoding.EncodeToString(thumbprint)
	_, err = webCall{path: path, body: string(point), want: http.StatusOK}.send(ctx, web, n)
	return err
}

// console logs in, which leads to the overview, and opens one more page.
func (m *mixedTraffic) console(ctx context.Context, n *member, turn int) error {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return err
	}
	form := func(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") }
	pages := []string{"keys", "log", "people", "wallets", "grants"}
	return sendWebCalls(ctx, &http.Client{Transport: m.browser.Transport, Jar: jar}, n, []webCall{
		{path: "/console/login", body: "by=certificate", prepare: form, want: http.StatusOK},
		{path: "/console/" + pages[turn%len(pages)], want: http.StatusOK, contains: "/console/you"},
	})
}
