package survey_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/crypto/ocsp"
	"golang.org/x/crypto/ssh"
)

// Each size has a counterpart that is a hundred times larger.
const (
	small, large                    = 32, 3200
	fewKeys, manyKeys               = 20, 2000
	fewRevocations, manyRevocations = 10, 1000
)

var transitMounts = []string{"shop", "few", "many", "new"}

var clientKey = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))

func zeros(n int) string { return base64.StdEncoding.EncodeToString(make([]byte, n)) }

// shared is a row that OpenBao takes too.
func shared(name string, prepare func(*server) call) row {
	return row{name: name, like: name, prepare: prepare}
}

func (s *server) vault(path, body string) request { return s.request(s.token, "/v1/"+path, body) }

// key creates a key that is named after its type, and returns that name.
func (s *server) key(keyType string) string {
	return s.fixture(keyType, func() string {
		body := object("type", keyType)
		if keyType == "hmac" {
			body = `{"type":"hmac","key_size":32}`
		}
		s.write("shop/keys/"+keyType, body)
		return keyType
	})
}

const aesKey = "aes256-gcm96"

// rotatedKey returns the name of a key of 100 versions.
func (s *server) rotatedKey(keyType string) string {
	name := "rotated-" + keyType
	return s.fixture(name, func() string {
		s.write("shop/keys/"+name, object("type", keyType))
		for range 99 {
			s.write("shop/keys/"+name+"/rotate", "{}")
		}
		return name
	})
}

// folder returns a mount that has n keys.
func (s *server) folder(n int) string {
	mount := map[int]string{fewKeys: "few", manyKeys: "many"}[n]
	return s.fixture(mount, func() string {
		s.repeat(n, func(ctx context.Context, number int) error {
			return s.request(s.admin, fmt.Sprintf("/v1/%s/keys/key-%d", mount, number), object("type", aesKey)).call(ctx, 0)
		})
		return mount
	})
}

func transitRows() (rows []row) {
	add := func(name string, prepare func(*server) request) {
		rows = append(rows, shared("Vault: "+name, func(s *server) call { return prepare(s).call }))
	}
	encrypt := func(s *server, key string, size int) request {
		return s.vault("shop/encrypt/"+key, object("plaintext", zeros(size)))
	}
	withCiphertext := func(s *server, operation, key string, size int) request {
		return s.vault("shop/"+operation+"/"+key, object("ciphertext", s.ask(encrypt(s, key, size), "data", "ciphertext")))
	}
	withInput := func(s *server, operation, keyType string) request {
		return s.vault("shop/"+operation+"/"+s.key(keyType), object("input", zeros(small)))
	}
	for _, size := range []int{small, large} {
		add(fmt.Sprintf("encrypt %d bytes", size), func(s *server) request { return encrypt(s, s.key(aesKey), size) })
		add(fmt.Sprintf("decrypt %d bytes", size), func(s *server) request { return withCiphertext(s, "decrypt", s.key(aesKey), size) })
	}
	add("encrypt a batch of 100", func(s *server) request {
		item := object("plaintext", zeros(small))
		return s.vault("shop/encrypt/"+s.key(aesKey), `{"batch_input":[`+strings.Repeat(item+",", 99)+item+`]}`)
	})
	add("decrypt with a key of 100 versions", func(s *server) request { return withCiphertext(s, "decrypt", s.rotatedKey(aesKey), small) })
	add("rewrap", func(s *server) request { return withCiphertext(s, "rewrap", s.key(aesKey), small) })
	add("data key", func(s *server) request { return s.vault("shop/datakey/plaintext/"+s.key(aesKey), "{}") })
	add("HMAC", func(s *server) request { return withInput(s, "hmac", "hmac") })
	add("sign with Ed25519", func(s *server) request { return withInput(s, "sign", "ed25519") })
	add("sign with P-256", func(s *server) request { return withInput(s, "sign", "ecdsa-p256") })
	add("verify with P-256", func(s *server) request {
		signature := s.ask(withInput(s, "sign", "ecdsa-p256"), "data", "signature")
		r := s.vault("shop/verify/ecdsa-p256", object("input", zeros(small), "signature", signature))
		r.want = `"valid":true`
		return r
	})
	add("random bytes", func(s *server) request { return s.vault("shop/random/32", "{}") })
	add("read a key", func(s *server) request { return s.vault("shop/keys/"+s.key(aesKey), "") })
	add("read a key of 100 versions", func(s *server) request { return s.vault("shop/keys/"+s.rotatedKey(aesKey), "") })
	add("read 100 public keys", func(s *server) request { return s.vault("shop/keys/"+s.rotatedKey("ecdsa-p256"), "") })
	for _, n := range []int{fewKeys, manyKeys} {
		add(fmt.Sprintf("list %d keys", n), func(s *server) request { return s.vault(s.folder(n)+"/keys?list=true", "") })
	}
	add("list the mounts", func(s *server) request { s.folder(manyKeys); return s.vault("sys/mounts", "") })
	add("look up the token", func(s *server) request { return s.vault("auth/token/lookup-self", "") })
	add("health", func(s *server) request { return s.request("", "/v1/sys/health", "") })
	return append(rows, shared("Vault: create a key", func(s *server) call {
		return func(ctx context.Context, _ int) error {
			return s.request(s.admin, "/v1/new/keys/"+strings.ToLower(rand.Text()), object("type", aesKey)).call(ctx, 0)
		}
	}))
}

// ca creates an intermediate P-256 CA with the template web. OpenBao's is a root, which costs it no more.
func (s *server) ca(name string) string {
	return s.fixture(name, func() string {
		if s.isOpenBao {
			s.write("sys/mounts/"+name, object("type", "pki"))
			s.write(name+"/root/generate/internal", object("common_name", name, "key_type", "ec", "ttl", "700h"))
			s.write(name+"/roles/web", `{"allowed_domains":"example.com","allow_subdomains":true,"key_type":"ec","ttl":"24h"}`)
			s.write(name+"/config/crl", `{"auto_rebuild":true}`) // otherwise each revocation signs a CRL
			return name
		}
		s.fixture("root", func() string { return s.run("ca", "create", "root", "--subject", "CN=Root") })
		s.run("ca", "create", name, "--parent", "root", "--subject", "CN="+name, "--publish", "http://pki.invalid")
		s.run("ca", "template", "set", name, "web", "--allow", "dns:*.example.com", "--usage", "server", "--life", "1d")
		s.run("grant", "demo", "issue", name)
		return name
	})
}

func (s *server) signRequest(ca string) request {
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "www.example.com"}}
	csr := inPEM("CERTIFICATE REQUEST", must(x509.CreateCertificateRequest(rand.Reader, template, clientKey)))
	return s.vault(s.ca(ca)+"/sign/web", object("csr", string(csr), "common_name", "www.example.com"))
}

// issueAndRevoke returns a call that has a certificate signed, and revokes it.
func (s *server) issueAndRevoke(sign request, ca string) call {
	return func(ctx context.Context, _ int) error {
		serial, err := sign.field(ctx, "data", "serial_number")
		if err != nil {
			return err
		}
		return s.vault(ca+"/revoke", object("serial_number", serial)).call(ctx, 0)
	}
}

// revokingCA returns a CA that has revoked n certificates.
func (s *server) revokingCA(n int) string {
	name := fmt.Sprint("pki", n)
	return s.fixture("revocations of "+name, func() string {
		s.repeat(n, s.issueAndRevoke(s.signRequest(name), name))
		if s.isOpenBao {
			s.write(name+"/crl/rotate", "")
		}
		return name
	})
}

func (s *server) sshCA(name string) string {
	return s.fixture(name, func() string {
		if s.isOpenBao {
			s.write("sys/mounts/"+name, object("type", "ssh"))
			s.write(name+"/config/ca", object("key_type", "ssh-ed25519"))
			s.write(name+"/roles/people", `{"key_type":"ca","allow_user_certificates":true,"allowed_users":"*","ttl":"8h"}`)
			return name
		}
		s.run("ca", "create", name, "--issues", "ssh", "--algorithm", "ed25519", "--publish", "https://pki.invalid")
		s.run("ca", "template", "set", name, "people", "--allow", "user:deploy")
		s.run("grant", "demo", "issue", name)
		return name
	})
}

func (s *server) signSSHKey(ca string) request {
	public := must(ssh.NewPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public()))
	return s.vault(s.sshCA(ca)+"/sign/people", object("public_key", string(ssh.MarshalAuthorizedKey(public)), "valid_principals", "deploy"))
}

// busySSHCA returns an SSH CA that has signed n certificates. Conclave's has revoked one in ten, which OpenBao cannot do.
func (s *server) busySSHCA(n int) string {
	name := fmt.Sprint("ssh", n)
	return s.fixture("certificates of "+name, func() string {
		sign := s.signSSHKey(name)
		s.repeat(n, func(ctx context.Context, number int) error {
			certificate, err := sign.field(ctx, "data", "signed_key")
			if err != nil || s.isOpenBao || number%10 != 0 {
				return err
			}
			return s.request(s.token, "/api/v1/issuers/"+name+":revoke", object("certificate", certificate)).call(ctx, 0)
		})
		return name
	})
}

func issuerRows() (rows []row) {
	add := func(name string, prepare func(*server) request) {
		rows = append(rows, shared(name, func(s *server) call { return prepare(s).call }))
	}
	add("SSH: sign a key", func(s *server) request { return s.signSSHKey("ssh") })
	for _, n := range []int{10, 1000} {
		add(fmt.Sprintf("SSH: public key of a CA with %d certificates", n), func(s *server) request {
			return s.request("", "/v1/"+s.busySSHCA(n)+"/public_key", "")
		})
		rows = append(rows, row{name: fmt.Sprintf("SSH: KRL of a CA with %d certificates", n), prepare: func(s *server) call {
			return s.request("", "/ca/"+s.busySSHCA(n)+"/-/revoked.krl", "").call
		}})
	}
	add("X.509: sign a request", func(s *server) request { return s.signRequest("pki") })
	add("X.509: issue with a new key", func(s *server) request {
		return s.vault(s.ca("pki")+"/issue/web", object("common_name", "www.example.com"))
	})
	rows = append(rows, shared("X.509: sign and revoke", func(s *server) call { return s.issueAndRevoke(s.signRequest("pki"), "pki") }))
	add("X.509: read a certificate", func(s *server) request {
		return s.vault("pki/cert/"+s.ask(s.signRequest("pki"), "data", "serial_number"), "")
	})
	add("X.509: read a role", func(s *server) request { return s.vault(s.revokingCA(manyRevocations)+"/roles/web", "") })
	add("X.509: chain", func(s *server) request { return s.request("", "/v1/"+s.revokingCA(manyRevocations)+"/ca_chain", "") })
	for _, n := range []int{fewRevocations, manyRevocations} {
		add(fmt.Sprintf("X.509: CRL of %d", n), func(s *server) request { return s.request("", "/v1/"+s.revokingCA(n)+"/crl", "") })
		add(fmt.Sprintf("X.509: list %d certificates", n), func(s *server) request { return s.vault(s.revokingCA(n)+"/certs?list=true", "") })
	}
	add("X.509: OCSP", func(s *server) request {
		ca := s.revokingCA(manyRevocations)
		var signed struct{ Data map[string]json.RawMessage }
		answer, err := s.signRequest(ca).send(s.b.Context())
		check(s.b, err)
		check(s.b, json.Unmarshal(answer, &signed))
		parse := func(name string) *x509.Certificate {
			var text string
			check(s.b, json.Unmarshal(signed.Data[name], &text))
			block, _ := pem.Decode([]byte(text))
			return must(x509.ParseCertificate(block.Bytes))
		}
		path, leaf := "/ca/"+ca+"/-/ocsp", parse("certificate")
		if s.isOpenBao {
			path = "/v1/" + ca + "/ocsp"
		}
		r := s.request("", path, string(must(ocsp.CreateRequest(leaf, parse("issuing_ca"), nil))))
		r.header.Set("Content-Type", "application/ocsp-request")
		r.want = string(leaf.SerialNumber.Bytes())
		return r
	})
	add("X.509: CRL of 1000 in PEM", func(s *server) request { return s.request("", "/v1/"+s.revokingCA(manyRevocations)+"/crl/pem", "") })
	return append(rows, row{name: "X.509: bundle of CRLs", like: "X.509: CRL of 1000 in PEM", prepare: func(s *server) call {
		return s.request("", "/ca/"+s.revokingCA(manyRevocations)+"/-/crls.pem", "").call
	}})
}

// jwtIssuer is never contacted, because the provider has a fixed key.
const jwtIssuer = "https://issuer.invalid"

func loginRows() []row {
	appRole := shared("Login: AppRole", func(s *server) call {
		role, secret := "demo", s.token
		if s.isOpenBao {
			s.write("sys/auth/approle", object("type", "approle"))
			s.write("auth/approle/role/demo", object("token_policies", "shop"))
			role = s.write("auth/approle/role/demo/role-id", "", "data", "role_id")
			secret = s.write("auth/approle/role/demo/secret-id", "{}", "data", "secret_id")
		}
		return s.request("", "/v1/auth/approle/login", object("role_id", role, "secret_id", secret)).call
	})
	// An identity may have 512 sessions, which allows 15 turns of this size.
	byJWT := row{name: "Login: JWT", like: appRole.name, most: 2 * callers, prepare: func(s *server) call {
		public := inPEM("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(clientKey.Public())))
		s.run("provider", "add", "jwt", "--issuer", jwtIssuer, "--audience", "vault", "--jwks-file", s.file("provider.pem", public))
		s.run("grant", "jwt/job", "user", "shop")
		return func(ctx context.Context, _ int) error {
			token := must(jwt.NewWithClaims(jwt.SigningMethodES256, jwt.RegisteredClaims{
				Issuer: jwtIssuer, Subject: "job", Audience: []string{"vault"}, ID: rand.Text(),
				IssuedAt: jwt.NewNumericDate(time.Now()), ExpiresAt: jwt.NewNumericDate(time.Now().Add(5 * time.Minute)),
			}).SignedString(clientKey))
			return s.request("", "/v1/auth/jwt/login", object("role", "jwt", "jwt", token)).call(ctx, 0)
		}
	}}
	return []row{appRole, byJWT}
}
