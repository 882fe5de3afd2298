package issuer

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/cryptosigner"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// maxTokenLife bounds every template, because no token can be revoked by itself. So long a deactivated version stays in the JWKS.
	maxTokenLife = fsm.MaxTokenLife
	// maxClaimName is OpenID Connect's limit for sub (Core §2), and ours for an audience.
	maxClaimName = 255

	callerClaim = "conclave_caller"
	jwksFile    = "-/jwks.json"
)

// reservedClaims are set by the cluster, or tell of a login, of which a template knows nothing.
var reservedClaims = []string{"iss", "sub", "aud", "exp", "iat", "nbf", "jti", callerClaim, fsm.ClusterClaim, "auth_time", "amr", "acr", "nonce"}

var joseAlgorithms = map[string]jose.SignatureAlgorithm{
	"ecdsa-p256": jose.ES256, "ecdsa-p384": jose.ES384, "ecdsa-p521": jose.ES512, "ed25519": jose.EdDSA, "rsa-2048": jose.RS256, "rsa-3072": jose.RS256, "rsa-4096": jose.RS256,
}

func normalClaim(value string) (string, error) {
	if value == "" || len(value) > maxClaimName || !isASCII(value) || strings.Contains(value, "*") {
		return "", fmt.Errorf("%.80q is not a valid subject or audience: use 1 to %d ASCII letters, digits and symbols, except *",
			value, maxClaimName)
	}
	return value, nil
}

func checkJWTTemplate(t fsm.Template) error {
	switch {
	case len(t.Usages)+len(t.Policies) > 0 || t.Wildcards:
		return errors.New("usages, policies and wildcards apply only to certificates")
	case len(valuesOf(t.Names, "sub")) == 0 || len(valuesOf(t.Names, "aud")) == 0:
		return errors.New("it needs a pattern for the subject and one for the audience, such as sub:{user} and aud:https://api.example.com")
	case t.MaxLife > maxTokenLife:
		return fmt.Errorf("a token may last at most %s, because it cannot be revoked", maxTokenLife)
	}
	_, err := fixedClaims(t, func(text string) (string, bool) { return placeholder.ReplaceAllString(text, "x"), true })
	return cmp.Or(checkPatterns(t.Names, "sub", "aud"), err)
}

// fixedClaims reads NAME=TEXT and NAME:=JSON. Fill puts the caller's name in; that has no quote and no backslash.
func fixedClaims(t fsm.Template, fill func(string) (string, bool)) (map[string]any, error) {
	claims := map[string]any{}
	for _, l := range t.Fixed {
		name, isJSON := strings.CutSuffix(l.Name, ":")
		same := func(other string) bool { return strings.EqualFold(name, other) } // as Go's decoder compares them
		value, filled := fill(l.Value)
		switch {
		case name == "" || !isASCII(name):
			return nil, fmt.Errorf("%.80q is not a valid claim name", name)
		case slices.ContainsFunc(reservedClaims, same):
			return nil, fmt.Errorf("a template cannot set the claim %s; the reserved claims are %s", name, strings.Join(reservedClaims, ", "))
		case slices.ContainsFunc(slices.Collect(maps.Keys(claims)), same):
			return nil, fmt.Errorf("the claim %.80s is set twice", name)
		case !filled:
			return nil, fmt.Errorf("its claim %.80s has a placeholder that does not apply to you", name)
		case !isJSON:
			claims[name] = value
		case !json.Valid([]byte(value)):
			return nil, fmt.Errorf("the claim %.80s is not valid JSON; write NAME=TEXT, or JSON as in groups:=[\"staff\"]", name)
		default:
			claims[name] = json.RawMessage(value)
		}
	}
	return claims, nil
}

// Token is a JWT, and what it says.
type Token struct {
	Text      string // a secret
	ID        string
	Subject   string
	Audiences []string
	NotAfter  time.Time
	Version   fsm.Version
	Index     uint64
}

// tokenNames returns one subject and at least one audience that the template allows. What is left out is the template's only choice: a token for all its audiences
// could be replayed by each of them at the others.
func (j job) tokenNames(names []string) (_ []string, err error) {
	for _, kind := range []string{"sub", "aud"} {
		if only := j.named(kind); len(valuesOf(names, kind)) == 0 && len(only) == 1 {
			names = slices.Concat(names, only)
		}
	}
	if len(valuesOf(names, "sub")) != 1 || len(valuesOf(names, "aud")) == 0 {
		return nil, invalid("a token needs one subject and at least one audience, and template %s does not determine them for "+
			"you: specify them; see %s", j.template.Name, suggest.Command("conclave ca show %s", j.Key))
	}
	if names, err = normalNames(names, "sub", "aud"); err != nil {
		return nil, err
	}
	return names, j.checkNames(names)
}

// IssueJWT signs a token (RFC 7519). The order's names are sub:SUBJECT and aud:AUDIENCE. Nothing is written for it, unless an approval is spent.
func (k *Keeper) IssueJWT(ctx context.Context, c policy.Principal, o Order) (Token, error) {
	j, err := k.begin(ctx, c, fsm.IssuesJWT, o)
	if err != nil {
		return Token{}, err
	}
	if j.URL == "" {
		return Token{}, fmt.Errorf("%w: %s has no address, which its tokens need as their issuer; an administrator can set one: "+
			"conclave ca publish", guard.ErrKeyState, j.Key)
	}
	names, err := j.tokenNames(o.Names)
	if err != nil {
		return Token{}, err
	}
	claims, err := fixedClaims(j.template, j.fill)
	if err != nil {
		return Token{}, &control.Refused{Code: fsm.CodeDenied, Message: fmt.Sprintf("template %s: %v; see %s", j.template.Name,
			err, suggest.Command("conclave ca show %s", j.Key))}
	}
	t := Token{ID: rand.Text(), Subject: valuesOf(names, "sub")[0], Audiences: valuesOf(names, "aud"), NotAfter: j.now.Add(j.life), Version: j.Record.Primary}
	maps.Copy(claims, map[string]any{
		"iss": j.URL, "sub": t.Subject, "aud": t.Audiences, "jti": t.ID, "iat": j.now.Unix(), "nbf": j.now.Add(-backdate).Unix(), "exp": t.NotAfter.Unix(),
		callerClaim: fsm.WhoOf(c.ID), fsm.ClusterClaim: j.State.Cluster().ID,
	})
	if len(t.Audiences) == 1 { // the form that every verifier reads
		claims["aud"] = t.Audiences[0]
	}
	if t.Text, err = k.signClaims(ctx, j, names, claims); err != nil {
		return Token{}, err
	}
	// No entry of the log compares the template, so this does: who was told that it has changed must see no token by the old one.
	err = k.settled(ctx, j.Key, func(s *fsm.State) error {
		now := s.Issuers().Of(j.Key)
		if template, _ := now.Template(o.Template); template.Revision != j.template.Revision || now.URL != j.URL {
			return &control.Refused{Code: fsm.CodeConflict, Message: fmt.Sprintf("template %s or the address of %s was changed in the meantime, "+
				"and nothing was issued: try again", o.Template, j.Key)}
		}
		t.Index = s.Applied()
		return nil
	})
	if err != nil {
		return Token{}, err
	}
	return t, nil
}

func (k *Keeper) signClaims(ctx context.Context, j job, names []string, claims map[string]any) (string, error) {
	key, err := k.signer(ctx, j.Issuer, j.use(j.Record.Primary, names, nil))
	if err != nil {
		return "", err
	}
	public, badKey := j.jwk(key.Public())
	payload, badClaims := json.Marshal(claims)
	by, err := jose.NewSigner(jose.SigningKey{Algorithm: joseAlgorithms[j.Record.Algorithm], Key: cryptosigner.Opaque(key)}, new(jose.SignerOptions).WithType("JWT").WithHeader("kid", public.KeyID))
	if err = cmp.Or(badKey, badClaims, err); err != nil {
		return "", fmt.Errorf("creating a token: %w", err)
	}
	signed, err := by.Sign(payload)
	if err != nil {
		return "", key.failed(err)
	}
	return signed.CompactSerialize()
}

// jwk is a public key with its id: the thumbprint of RFC 7638, which no other key gets, even after a restore has given its version's number again.
func (i Issuer) jwk(public crypto.PublicKey) (jose.JSONWebKey, error) {
	key := jose.JSONWebKey{Key: public, Use: "sig", Algorithm: string(joseAlgorithms[i.Record.Algorithm])}
	sum, err := key.Thumbprint(crypto.SHA256)
	key.KeyID = base64.RawURLEncoding.EncodeToString(sum)
	return key, err
}

func (k *Keeper) publishedJWT(ctx context.Context, i Issuer, file string, _ []byte) (Document, error) {
	var document any
	switch {
	case file == ".well-known/openid-configuration" && i.URL != "":
		document = map[string]any{ // of OpenID Connect Discovery §3 what verifiers read; nobody logs in here
			"issuer": i.URL, "jwks_uri": i.URL + "/" + jwksFile, "id_token_signing_alg_values_supported": []jose.SignatureAlgorithm{joseAlgorithms[i.Record.Algorithm]},
			"response_types_supported": []string{"id_token"}, "subject_types_supported": []string{"public"},
		}
	case file == jwksFile:
		if err := i.notHeld(); err != nil {
			return Document{}, err
		}
		now, set := k.now(ctx), jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
		for _, v := range i.Record.Versions {
			if !i.vouchesFor(v, v.ActivatedAt != 0 && now.Before(v.ChangedAt.Time().Add(maxTokenLife+backdate))) {
				continue
			}
			key, err := i.jwk(publicOf(v))
			if err != nil {
				return Document{}, fmt.Errorf("reading the public key of version %d: %w", v.Version, err)
			}
			set.Keys = append(set.Keys, key)
		}
		document = set
	default:
		return Document{}, i.noFile(file, jwksFile+", and once it has an address .well-known/openid-configuration")
	}
	body, err := json.Marshal(document)
	return Document{ContentType: "application/json", Body: body}, err
}
