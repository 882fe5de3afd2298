package logins

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// clientSecret has characters that an Authorization header escapes, which Glewlwyd does not undo.
const clientSecret = "s3+cr/et=of-the-client"

// glewlwydConfig takes the port, and the folder of the unpacked package. Without bind_address, it would listen on every interface.
const glewlwydConfig = `port=%[1]d
bind_address="127.0.0.1"
external_url="https://127.0.0.1:%[1]d"
login_url="login.html"
api_prefix="api"
log_mode="console"
log_level="INFO"
cookie_secure=1
admin_scope="g_admin"
profile_scope="g_profile"
user_module_path="%[2]s/usr/lib/glewlwyd/user"
user_middleware_module_path="middleware"
client_module_path="%[2]s/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="%[2]s/usr/lib/glewlwyd/scheme"
plugin_module_path="%[2]s/usr/lib/glewlwyd/plugin"
use_secure_connection=true
secure_connection_key_file="id.key"
secure_connection_pem_file="id-ca.crt"
hash_algorithm="SHA512"
database={type="sqlite3"; path="glewlwyd.db";};
`

type glewlwyd struct {
	url, redirect, console string
	transport              *http.Transport
}

// startGlewlwyd sets one up as the recipe says. Sean is in two groups, and Lee in none.
func startGlewlwyd(t *testing.T, c *rig.Cluster) glewlwyd {
	unpacked, port := rig.Root()+"/.cache/debian", rig.Port(t)
	write(t, c.Dir, "glewlwyd.conf", fmt.Sprintf(glewlwydConfig, port, unpacked))
	write(t, c.Dir, "secret", clientSecret+"\r\n")
	c.Run(t, "mkdir middleware; sqlite3 glewlwyd.db <"+unpacked+"/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3")
	c.Run(t, "openssl req -x509 -newkey rsa:2048 -nodes -keyout id.key -out id-ca.crt -subj /CN=id -addext subjectAltName=IP:127.0.0.1")
	c.Background(t, "exec "+unpacked+"/usr/bin/glewlwyd -c glewlwyd.conf")
	g := glewlwyd{
		url: fmt.Sprint("https://127.0.0.1:", port), redirect: fmt.Sprintf("http://127.0.0.1:%d/callback", rig.Port(t)),
		console: "https://" + c.Nodes[0].API + "/console/", transport: &http.Transport{TLSClientConfig: c.TLS(t), DisableKeepAlives: true},
	}
	g.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.Run(t, "cat id-ca.crt")))
	rig.Eventually(t, "Glewlwyd", func() error { _, err := c.Try("curl -sS --cacert id-ca.crt " + g.url + "/config"); return err })

	admin := g.browser(t, "admin")
	g.call(t, admin, "PUT /mod/user/database", object{"display_name": "users", "order_rank": 0, "readonly": false, "parameters": object{
		"use-glewlwyd-connection": true, "data-format": object{"groups": object{"multiple": true, "read": true, "write": true}},
	}})
	g.call(t, admin, "PUT /mod/user/database/reset", object{})
	g.call(t, admin, "POST /mod/plugin/", object{"module": "oidc", "name": "oidc", "display_name": "id", "parameters": object{
		"iss": g.url + "/api/oidc", "jwt-type": "rsa", "jwt-key-size": "256", "jwks-show": true,
		"key": c.Run(t, "cat id.key"), "cert": c.Run(t, "openssl pkey -in id.key -pubout"),
		"code-duration": 600, "refresh-token-duration": 600, "access-token-duration": 600, "device-authorization-interval": 1,
		"auth-type-code-enabled": true, "auth-type-device-enabled": true, "pkce-allowed": true, "email-claim": "mandatory",
		"claims": []object{{"name": "groups", "user-property": "groups", "type": "string", "mandatory": true}},
	}, "enabled": true})
	g.register(t, "POST /client/", "code", "device_authorization")
	g.call(t, admin, "POST /user/", object{
		"username": "sean", "password": "password", "email": "Sean.O'Brien@example.com", "enabled": true, "scope": []string{"openid"},
		"groups": []string{"Key Admins", `CORP\Büro`},
	})
	g.call(t, admin, "POST /user/", object{
		"username": "lee", "password": "password", "email": "lee@example.com", "enabled": true, "scope": []string{"openid"},
	})
	return g
}

func (g glewlwyd) register(t *testing.T, request string, flows ...string) {
	g.call(t, g.browser(t, "admin"), request, object{
		"client_id": "conclave", "name": "Conclave", "enabled": true, "confidential": true, "client_secret": clientSecret, "scope": []string{},
		"token_endpoint_auth_method": []string{"client_secret_basic"}, "authorization_type": flows,
		"redirect_uri": []string{g.redirect, g.console + "login/callback"},
	})
}

// browser is that of a user who has given their password. It confirms each request, as Glewlwyd's login page does with g_continue.
func (g glewlwyd) browser(t *testing.T, user string) *http.Client {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Transport: g.transport, Jar: jar, CheckRedirect: func(next *http.Request, _ []*http.Request) error {
		if next.URL.Path == "/api/oidc/auth" {
			next.URL.RawQuery += "&g_continue"
		}
		return nil
	}}
	g.call(t, browser, "POST /auth/", object{"username": user, "password": "password"})
	if user != "admin" {
		g.call(t, browser, "PUT /auth/grant/conclave", object{"scope": "openid"})
	}
	return browser
}

func (g glewlwyd) call(t *testing.T, browser *http.Client, request string, body object) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	text, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(t.Context(), method, g.url+"/api"+path, bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	answer, err := browser.Do(r)
	if said := read(t, answer, err); answer.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %s", request, answer.Status, said)
	}
}

func read(t *testing.T, answer *http.Response, err error) string {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// login runs conclave login, does in a user's browser what it asks for, and returns all that it has printed.
func (g glewlwyd) login(t *testing.T, c *rig.Cluster, user, flags string) string {
	t.Helper()
	return g.loginAt(t, c, "glewlwyd", user, flags)
}

func (g glewlwyd) loginAt(t *testing.T, c *rig.Cluster, provider, user, flags string) string {
	t.Helper()
	command := c.Background(t, "BROWSER=true conclave login "+provider+" --file session "+flags+" && echo exit 0 || echo exit $?")
	await := func(pattern string) (found []string) {
		t.Helper()
		rig.Eventually(t, pattern, func() error {
			if found = regexp.MustCompile(pattern).FindStringSubmatch(command.Output()); found == nil {
				return fmt.Errorf("it says: %s", command.Output())
			}
			return nil
		})
		return found
	}
	if asked := await(`Open (\S+) (?:and enter the code (\S+)\n|in a browser)|exit \d`); asked[1] != "" {
		address := asked[1]
		if asked[2] != "" {
			address += "?code=" + asked[2]
		}
		answer, err := g.browser(t, user).Get(address + "&g_continue")
		read(t, answer, err)
	}
	await(`exit \d`)
	return command.Output()
}

func (g glewlwyd) logins(t *testing.T, c *rig.Cluster) {
	const sean = "glewlwyd/sean.o'brien@example.com"
	for _, flags := range []string{"", "--browser"} {
		printed := g.login(t, c, "sean", flags)
		contains(t, printed, sean)
		contains(t, printed, `CORP\Büro`)
		c.Run(t, mac)
	}
	contains(t, g.login(t, c, "sean", "--factor"), "reports no second factor")

	answer, err := g.browser(t, "sean").PostForm(g.console+"login/provider", url.Values{"provider": {"glewlwyd"}})
	contains(t, read(t, answer, err), "glewlwyd/sean.o&#39;brien@example.com")

	// Glewlwyd's tokens lack email_verified, so each login asks its userinfo endpoint, and would fail or warn if that refused.
	c.Run(t, "conclave provider add asking --issuer "+g.url+"/api/oidc --ca id-ca.crt --audience conclave --client-secret-file secret "+
		"--identity-claim email --trust-email --groups-claim groups --userinfo")
	if printed := g.loginAt(t, c, "asking", "sean", ""); !strings.Contains(printed, "exit 0") || strings.Contains(printed, "userinfo") {
		t.Errorf("with --userinfo: %s", printed)
	}

	g.register(t, "PUT /client/conclave", "code")
	printed := g.login(t, c, "lee", "")
	contains(t, printed, "refuses the device flow")
	contains(t, printed, "glewlwyd/lee@example.com")
	c.Run(t, "conclave grant glewlwyd/lee@example.com mac web; "+mac)
	c.Run(t, `conclave deny '@glewlwyd/corp\BÜRO' mac web`)
	contains(t, c.Refuses(t, mac), "a deny for any group of glewlwyd")
	contains(t, g.login(t, c, "sean", "--browser"), "exit 0")
	c.Refuses(t, mac)

	if shown := c.Run(t, "conclave provider list -o json; conclave log list -o json"); strings.Contains(shown, clientSecret) {
		t.Error("the client secret is shown")
	}
}
