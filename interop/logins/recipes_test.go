package logins

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// object is any JSON object.
type object = map[string]any

const mac = "conclave mac web/cookies --in message --token-file session"

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func contains(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Fatalf("%q is missing from:\n%s", want, text)
	}
}

func TestThePageOnProviders(t *testing.T) {
	c, p := rig.Start(t), oidctest.Start(t)
	g := startGlewlwyd(t, c)
	write(t, c.Dir, "k8s-ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw})))
	write(t, c.Dir, "client_secret.json", `{"installed": {"client_id": "conclave", "client_secret": "of-a-desktop-client"}}`)
	write(t, c.Dir, "k8s-token", "reader\n")
	write(t, c.Dir, "message", "hello")
	standIn, keys := p.URL+" --ca k8s-ca.crt", p.URL+"/keys"
	c.Run(t, "curl -sSf --cacert k8s-ca.crt -o jwks.json "+keys)
	page := c.Page(t, "login.md#providers", "CLIENT-ID", oidctest.ClientID, "https://API-SERVER/openid/v1/jwks", keys,
		"https://login.microsoftonline.com/TENANT-ID/v2.0", standIn, "https://ORG.okta.com", standIn, "https://HOST/realms/REALM", standIn,
		"--preset google", "--preset google --issuer "+standIn, "--preset github", "--preset github --issuer "+standIn,
		"--preset gitlab", "--preset gitlab --issuer "+standIn, "https://GLEWLWYD", g.url, "http://127.0.0.1:8250/callback", g.redirect)
	next := func(provider string) {
		t.Helper()
		if command := page.Peek(); !strings.Contains(command, "https://127.0.0.1:") && !strings.Contains(command, "--jwks-file") {
			t.Fatalf("this would call a real provider: %s", command)
		}
		page.Next("provider add " + provider)
	}
	login := func(provider, who string, claims object) {
		t.Helper()
		write(t, c.Dir, "jwt", p.Token(claims))
		contains(t, c.Run(t, "conclave login "+provider+" --jwt-file jwt --file session -o json"), `"`+provider+"/"+who+`"`)
	}
	const rotate = "conclave key rotate web/cookies --token-file session"
	page.Next("key create")

	next("entra")
	login("entra", "Kim_gmail.com#EXT#@corp.example", object{
		"oid": "1", "preferred_username": "Kim_gmail.com#EXT#@corp.example", "groups": []string{"GROUP-OBJECT-ID"},
	})
	c.Run(t, mac+"; conclave provider deny entra --identity 'kim_gmail.com#ext#@corp.example'")
	c.Refuses(t, mac)

	next("google")
	login("google", "kim@example.com", object{"email": "kim@example.com", "email_verified": true, "hd": "example.com", "azp": "conclave"})
	c.Run(t, mac)

	next("okta")
	login("okta", "kim@example.com", object{"preferred_username": "kim@example.com", "groups": []string{"Everyone", "Key Admins"}})
	c.Run(t, mac)

	next("keycloak")
	login("keycloak", "kim", object{"preferred_username": "kim", "groups": []string{"/teams/web"}})
	c.Run(t, mac)
	login("keycloak", "kim", object{"preferred_username": "kim"})
	c.Refuses(t, mac)

	for _, ci := range []struct {
		name, special, other string
		claims               object
	}{
		{"github", "repo:acme/app:environment:Production EU", "repo:acme/app:environment:prod%3Aeu",
			object{"repository": "acme/app", "repository_id": "74", "repository_owner_id": "65"}},
		{"gitlab", "project_path:acme/app:ref_type:branch:ref:main", "project_path:acme/app:ref_type:branch:ref:fix-#7",
			object{"project_path": "acme/app", "project_id": "20", "namespace_id": "72"}},
	} {
		next(ci.name)
		ci.claims["sub"] = ci.special
		login(ci.name, "acme/app", ci.claims)
		c.Run(t, rotate)
		ci.claims["sub"] = ci.other
		login(ci.name, "acme/app", ci.claims)
		c.Run(t, mac)
		c.Refuses(t, rotate)
	}

	pod := func(who, uid string) {
		t.Helper()
		login("k8s", who, object{
			"iss": "https://kubernetes.default.svc.cluster.local", "sub": "system:serviceaccount:web:front", "aud": []string{"conclave"},
			"kubernetes.io": object{"namespace": "web", "serviceaccount": object{"name": "front", "uid": uid}},
		})
	}
	const front = "system:serviceaccount:web:front"
	for range 2 { // with the keys' address, and with fixed keys
		next("k8s")
		pod(front, "1")
		c.Run(t, mac+"; conclave token renew --token-file session")
	}
	pod(front+"~2", "2")
	contains(t, c.Refuses(t, mac), "deleted and recreated")
	next("k8s") // by name
	pod(front, "2")
	c.Run(t, mac)

	next("glewlwyd")
	g.logins(t, c)
}
