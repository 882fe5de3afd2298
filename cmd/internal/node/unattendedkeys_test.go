package node

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The keys that disruptions are aimed at. The originator period of the tight ones equals their rotation period.
const (
	jwtIssuer    = "jwt"
	sshIssuer    = "ssh"
	x509Issuer   = "intermediate"
	tightIssuer  = "tight-jwt"
	tightCipher  = "tight-aes"
	publishedURL = " --publish https://vault.invalid"
)

const (
	usualLeafLife    = 30 * oneDay
	longestLeafLife  = 60 * oneDay
	intermediateLife = oneYear
	// classLeafLife is the default of a class's certificate_life.
	classLeafLife   = 397 * oneDay
	sessionLifetime = 30 * oneDay
)

func (c *unattendedCompany) api() *client.Client { return c.connect(c.applications[0]) }

func (c *unattendedCompany) createSigners() {
	const lives = " --life 30d --max-life 60d"
	for _, line := range []string{
		"class create stored --rotate-every 90d --protect-in-use 90d --auto-destroy 90d",
		"class create signing --rotate-every 90d --publish-before 2d --protect-in-use 30d --auto-destroy 90d",
		"grant app0 sign-off,revoke-issued *",
		"key create tokens --algorithm ecdsa-p256 --class signing",
		"ca create root --subject CN=Root --life 7300d" + publishedURL,
		"ca create intermediate --class signing --parent root --subject CN=CA --life 365d --auto-renew" + publishedURL,
		"ca template set intermediate t --allow dns:*.example.com --usage server" + lives,
		"ca create ssh --class signing --issues ssh" + publishedURL,
		"ca template set ssh t --allow user:bob" + lives,
	} {
		c.do(line)
	}
	c.createJWTIssuer(jwtIssuer, "signing")
	c.addSigner("tokens", rollingSigner{life: oneDay, issue: c.signToken, fetch: c.fetchKeyJWKS, signsOff: true})
	c.addSigner(sshIssuer, rollingSigner{
		life: usualLeafLife, issue: c.issueSSH, fetch: c.fetchSSHTrust, keptAfterRestore: classLeafLife,
	})
	c.addSigner(x509Issuer, rollingSigner{
		life: usualLeafLife, issue: c.issueX509, fetch: c.fetchX509Trust, keptAfterRestore: intermediateLife,
	})
	c.awaitSchedule()
}

func (c *unattendedCompany) createJWTIssuer(name, class string) {
	c.do("ca create " + name + " --issues jwt --class " + class + publishedURL)
	c.do("ca template set " + name + " t --allow sub:bob --allow aud:api --life 24h")
	c.addSigner(name, rollingSigner{life: oneDay, issue: c.issueToken, fetch: c.fetchIssuerJWKS})
}

func (c *unattendedCompany) createLaterKeys() {
	c.do("class create sessions --from stored --data-lifetime 30d")
	c.do("class create tight-stored --from stored --originator-period 90d")
	c.do("class create tight-signing --from signing --originator-period 90d")
	c.createJWTIssuer(tightIssuer, "tight-signing")
	create := func(name, class string, k rollingCipher) {
		c.do("key create " + name + " --algorithm aes-256-gcm --class " + class)
		k.keyLife = c.lives.add(name)
		k.kept = !k.rewraps && !k.expires
		c.ciphers = append(c.ciphers, &k)
	}
	create("archive", "stored", rollingCipher{})
	create("rewraps", "stored", rollingCipher{rewraps: true})
	create("sessions", "sessions", rollingCipher{expires: true})
	create(tightCipher, "tight-stored", rollingCipher{rewraps: true})
	c.awaitSchedule()
}

func (c *unattendedCompany) issueToken(name string, _ time.Duration) (signedCredential, error) {
	r, err := c.api().IssueJWT(c.ctx(), &vaultpb.IssueJWTRequest{Name: name, Template: "t"})
	return signedCredential{text: r.GetToken(), version: r.GetVersion(), expires: r.GetNotAfter().AsTime()}, err
}

// signToken keeps one following signer for as long as its client lasts, which includes each switch.
func (c *unattendedCompany) signToken(name string, life time.Duration) (signedCredential, error) {
	if api := c.api(); api != c.followingOn {
		c.following = api.FollowJWTSigner(c.ctx(), name, "ES256")
		c.followingOn = api
	}
	signer, err := c.following.Current()
	if err != nil {
		return signedCredential{}, err
	}
	version, err := strconv.ParseUint(strings.TrimPrefix(signer.KeyID(), name+":"), 10, 32)
	c.must(err)
	expires := time.Now().Add(life)
	token := jwt.NewWithClaims(signer, jwt.RegisteredClaims{ExpiresAt: jwt.NewNumericDate(expires)})
	token.Header["kid"] = signer.KeyID()
	text, err := token.SignedString(nil)
	return signedCredential{text: text, version: uint32(version), expires: expires}, err
}

func (c *unattendedCompany) issueSSH(name string, life time.Duration) (signedCredential, error) {
	public, err := ssh.NewPublicKey(c.newKey().Public())
	c.must(err)
	return certificateIn(c.api().IssueSSH(c.ctx(), &vaultpb.IssueSSHRequest{
		Name: name, Template: "t", PublicKey: string(ssh.MarshalAuthorizedKey(public)), Life: durationpb.New(life),
	}))
}

func (c *unattendedCompany) issueX509(name string, life time.Duration) (signedCredential, error) {
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: c.certificateRequest()})
	return certificateIn(c.api().IssueX509(c.ctx(), &vaultpb.IssueX509Request{
		Name: name, Template: "t", Csr: string(csr), Names: []string{"dns:www.example.com"}, Life: durationpb.New(life),
	}))
}

func certificateIn(r *vaultpb.IssuedReply, err error) (signedCredential, error) {
	return signedCredential{
		text: r.GetCertificate(), chain: r.GetChain(),
		version: r.GetIssued().GetVersion(), expires: r.GetIssued().GetNotAfter().AsTime(),
	}, err
}

// signOffVersion is an application's statement about a replaced version, unless it has made that already.
func (c *unattendedCompany) signOffVersion(v *versionLife) {
	if v.finishedAt.IsZero() {
		v.neededUntil(time.Now())
		_, err := c.api().SignOff(c.ctx(), &vaultpb.SignOffRequest{Name: v.key, Below: v.version + 1})
		c.must(err)
	}
}

// rollingCipher is an AES key with one stored item for each of its versions.
type rollingCipher struct {
	*keyLife
	rewraps bool // its application rewraps all items after a rotation, and signs off
	expires bool // its items are needed for sessionLifetime
	items   []*storedItem
}

func (c *unattendedCompany) store(k *rollingCipher) {
	plaintext := fmt.Append(nil, k.name, c.rounds)
	written := time.Now()
	r, err := c.api().Encrypt(c.ctx(), &vaultpb.EncryptRequest{Name: k.name, Plaintext: plaintext})
	if err != nil {
		c.lives.failf("stopped: %s does not encrypt: %v", k.name, err)
	}
	if r.GetVersion() != k.primary {
		k.items = append(k.items, nil)
	}
	k.items[len(k.items)-1] = &storedItem{plaintext, r.GetCiphertext(), r.GetVersion(), written}
	v := k.answered(r.GetVersion())
	switch {
	case k.expires:
		v.neededUntil(written.Add(sessionLifetime))
		for _, old := range k.replaced() { // the cluster counts from the replacement
			old.mayBeKeptUntil(k.versions[old.version].firstUsed.Add(sessionLifetime))
		}
	case k.rewraps:
		c.rewrapAndSignOff(k)
	}
}

func (c *unattendedCompany) rewrapAndSignOff(k *rollingCipher) {
	for _, item := range k.items {
		if item.version < k.primary {
			r, err := c.api().Rewrap(c.ctx(), &vaultpb.RewrapRequest{Name: k.name, Ciphertext: item.ciphertext})
			c.must(err)
			item.ciphertext = r.GetCiphertext()
			item.version = r.GetVersion()
		}
	}
	for _, v := range k.replaced() {
		c.signOffVersion(v)
	}
}

// readStored comes last, so that the archive's old versions have been idle for years.
func (c *unattendedCompany) readStored() {
	for _, k := range c.ciphers {
		expired := func(item *storedItem) bool { return k.expires && time.Since(item.writtenAt) > sessionLifetime }
		for _, item := range slices.DeleteFunc(k.items, expired) {
			r, err := c.api().Decrypt(c.ctx(), &vaultpb.DecryptRequest{Name: k.name, Ciphertext: item.ciphertext})
			if err != nil || !bytes.Equal(r.GetPlaintext(), item.plaintext) {
				c.lives.failf("harm: the data under %s is lost: %v", keyVersion{k.name, item.version}, err)
			}
		}
	}
}
