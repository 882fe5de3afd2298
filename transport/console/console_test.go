package console_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"html"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/pquerna/otp"
	"github.com/pquerna/otp/totp"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// visitor is a browser without script. What needs a real one is in interop/console.
type visitor struct {
	testing.TB
	*http.Client
	base string
	last *http.Response
	body string
}

func visitorOf(t testing.TB, c *transporttest.Cluster, certificates ...tls.Certificate) *visitor {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: certificates}}
	t.Cleanup(transport.CloseIdleConnections)
	return &visitor{TB: t, Client: &http.Client{Transport: transport, Jar: must(cookiejar.New(nil))}, base: "https://" + c.Addresses()[0] + console.Prefix}
}

func loggedIn(t testing.TB, c *transporttest.Cluster, certificate tls.Certificate) *visitor {
	t.Helper()
	return visitorOf(t, c, certificate).post("login", "by", "certificate").says("Needs attention")
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (v *visitor) send(method, path string, form url.Values, headers ...string) *visitor {
	v.Helper()
	r := must(http.NewRequestWithContext(v.Context(), method, must(must(url.Parse(v.base)).Parse(path)).String(), strings.NewReader(form.Encode())))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	v.last = must(v.Do(r))
	defer v.last.Body.Close()
	v.body = string(must(io.ReadAll(v.last.Body)))
	return v
}

func (v *visitor) get(path string, headers ...string) *visitor {
	return v.send(http.MethodGet, path, nil, headers...)
}

func (v *visitor) post(path string, pairs ...string) *visitor {
	return v.send(http.MethodPost, path, with(url.Values{}, pairs))
}

var hidden = regexp.MustCompile(`<input type="hidden" name="(\w+)" value="([^"]*)"`)

// form is the hidden fields of the page, with what a person types.
func (v *visitor) form(pairs ...string) url.Values {
	all := url.Values{}
	for _, m := range hidden.FindAllStringSubmatch(v.body, -1) {
		all.Set(m[1], html.UnescapeString(m[2]))
	}
	return with(all, pairs)
}

func with(all url.Values, pairs []string) url.Values {
	all = maps.Clone(all)
	for i := 0; i < len(pairs); i += 2 {
		all.Set(pairs[i], pairs[i+1])
	}
	return all
}

var tags = regexp.MustCompile(`<[^>]*>`)

// says fails unless the page has these words; with a ! before them, if it has.
func (v *visitor) says(all ...string) *visitor {
	v.Helper()
	text := strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(v.body, ""))), " ")
	for _, words := range all {
		if words, not := strings.CutPrefix(words, "!"); strings.Contains(text, words) == not {
			v.Fatalf("%s (%d): %q is there: %t\n%s", v.last.Request.URL, v.last.StatusCode, words, not, text)
		}
	}
	return v
}

func create(t testing.TB, admin *client.Client, name, algorithm string, labels ...*vaultpb.Label) {
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm, Labels: labels}))
}

func as(c *transporttest.Cluster, who tls.Certificate) *client.Client {
	return c.Client(func(cfg *client.Config) { cfg.Certificate = who })
}

// enrol gives a client an app, and returns its next code.
func enrol(t testing.TB, who *client.Client) string {
	key := must(otp.NewKeyFromURL(must(who.EnrolFactor(t.Context(), &vaultpb.EnrolFactorRequest{})).GetUri()))
	// The test cluster's clock is a little behind. With this margin, both codes are within one step of it even when a step ends meanwhile.
	first := time.Now().Add(-fsm.FactorStep / 2)
	must(who.VerifyFactor(t.Context(), &vaultpb.VerifyFactorRequest{Code: must(totp.GenerateCode(key.Secret(), first))}))
	return must(totp.GenerateCode(key.Secret(), first.Add(fsm.FactorStep)))
}

func TestATokenNeedsASecondFactor(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2")
	admin, kim := c.Client(nil), c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	token, made, err := admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "kim", Ttl: durationpb.New(time.Hour), MaxTtl: durationpb.New(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	v := visitorOf(t, c)
	v.get("keys", "Authorization", "Bearer "+token).says("With a token")
	v.post("login?token=" + token).says("not an API token")
	v.post("login", "token", token[:100]+map[bool]string{true: "1", false: "0"}[token[100] == '0']).says("no such token")
	v.post("login", "token", token).says("its holder has none")

	code := enrol(t, as(c, kim))
	v.post("login", "token", token, "next", "keys?q=a").says("Your second factor")
	v.get("keys").says("With a token")
	v.post("you/codes").says("With a token")
	v.post("login/factor", "code", "12345x").says("six digits")
	v.post("login/factor", "code", code).says("No key that you may see")
	for _, cookie := range v.Jar.Cookies(v.last.Request.URL) {
		if strings.Contains(cookie.Value+v.body, token[40:]) {
			t.Error("the browser can read the token")
		}
	}
	v.get("/api/v1/status").says("UNAUTHENTICATED") // the cookie is for the console alone
	v.base = "https://" + c.Addresses()[1] + console.Prefix
	v.get("you").says("It counts until")
	must(admin.RevokeToken(t.Context(), &vaultpb.RevokeTokenRequest{Id: made.GetToken().GetId(), Reason: "lost"}))
	v.CloseIdleConnections()
	v.get("").says("With a token", "revoked")
}

func TestASessionIsForOneCertificate(t *testing.T) {
	c := transporttest.Start(t, "n1")
	enrol(t, c.Client(nil))
	thief, stolen := loggedIn(t, c, c.Issue(fsm.RoleUser, "thief", time.Hour, 0)), visitorOf(t, c, c.AdminCertificate)
	stolen.Jar = thief.Jar
	stolen.get("").says("Log in with my certificate")
	stolen.post("login", "by", "certificate").says("Your second factor")
	visitorOf(t, c).post("login", "by", "certificate").says("has shown no certificate")
}

func TestAResetEndsTheSessionsOfAFactor(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, kim := c.Client(nil), c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	code := enrol(t, as(c, kim))
	thief := visitorOf(t, c, kim).post("login", "by", "certificate").post("login/factor", "code", code).says("Needs attention")
	reset := &vaultpb.ResetFactorRequest{Who: "kim", Reason: "stolen"}
	_, err := admin.ResetFactor(t.Context(), reset)
	alice := as(c, must(pki.Custodian(c.ID, string(c.Custodians[0].Name()), signer{c.Custodians[0]})))
	must(alice.Decide(t.Context(), must(alice.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: kind.Metadata(err)[kind.MetaRequest]})).GetRequest(), true, ""))
	must(admin.ResetFactor(t.Context(), reset))
	thief.get("keys").says("was reset", "With a token")
}

// TestAStrangerUsesUpNoLogins, and has the node call the provider seldom.
func TestAStrangerUsesUpNoLogins(t *testing.T) {
	c, p := transporttest.Start(t, "n1"), oidctest.Start(t)
	must(c.Client(nil).TrustAuthority(t.Context(), &vaultpb.TrustAuthorityRequest{Authority: &vaultpb.ForeignAuthority{
		Name: "sso", Certificates: [][]byte{p.Certificate().Raw}, Provider: &vaultpb.Provider{Issuer: p.URL, Audience: oidctest.ClientID},
	}}))
	v := visitorOf(t, c)
	v.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for range 100 {
		to := must(v.post("login/provider").last.Location())
		if v.get("login/callback?code=guessed&state=" + to.Query().Get("state")); v.last.StatusCode == http.StatusTooManyRequests {
			v.post("login/provider")
			must(v.last.Location())
			return
		}
	}
	t.Error("every guess went to the provider")
}

func TestALoginAsksUserinfoAndShowsItsWarningsOnce(t *testing.T) {
	c, p := transporttest.Start(t, "n1"), oidctest.Start(t)
	settings := &vaultpb.Provider{Issuer: p.URL, Audience: oidctest.ClientID, GroupsClaim: "roles", Userinfo: true}
	must(c.Client(nil).TrustAuthority(t.Context(), &vaultpb.TrustAuthorityRequest{Authority: &vaultpb.ForeignAuthority{
		Name: "sso", Certificates: [][]byte{p.Certificate().Raw}, Provider: settings,
	}}))
	v, atProvider := visitorOf(t, c), *p.Client()
	v.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	to := must(v.post("login/provider").last.Location())
	v.CheckRedirect = nil
	atProvider.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if strings.HasSuffix(r.URL.Path, "/console/login/callback") {
			return http.ErrUseLastResponse
		}
		return nil
	}
	p.Allow(to.Query().Get("redirect_uri"))
	form := must(atProvider.Get(to.String()))
	_ = form.Body.Close()
	back := must(atProvider.PostForm(p.URL+"/login/username",
		url.Values{"id": {form.Request.URL.Query().Get("authRequestID")}, "username": {"kim"}, "password": {"secret"}}))
	_ = back.Body.Close()
	v.get("login/callback?"+must(back.Location()).RawQuery).says("did not send the claim roles", "!does not accept your JWT")
	v.get("you").says("!did not send")
}

func TestALoginLeadsNowhereElse(t *testing.T) {
	c := transporttest.Start(t, "n1")
	for _, next := range []string{"//example.com", "https://example.com", "../api/v1/keys", `\example.com`, "keys?q=\r\nSet-Cookie: a=b"} {
		visitorOf(t, c, c.AdminCertificate).post("login", "by", "certificate", "next", next).says("Needs attention")
	}
	visitorOf(t, c).get("login/callback?code=his&state=").says("did not begin in this browser")
}

// TestOtherOriginsAreRefused at every door: a browser shows its certificate for whatever page.
func TestOtherOriginsAreRefused(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "k", "ed25519")
	v := loggedIn(t, c, c.AdminCertificate)
	for _, headers := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "document"}, {"Origin", "https://example.com"}} {
		for _, path := range []string{"change", "logout", "/api/v1/keys/k:rotate", "/api/v1/seal", "/v1/transit/keys/k/rotate"} {
			v.send(http.MethodPost, path, nil, headers...).says("another origin")
		}
	}
	v.get("/api/v1/keys/k", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "script").says("another origin")
	v.get("key?name=k", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "iframe").says("another origin")
	v.get("key?name=k", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document").says("Versions")
	for _, path := range []string{"", "nothing", "assets/console.js"} {
		if h := v.get(path).last.Header; !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';") || h.Get("Cache-Control") != "no-store" {
			t.Errorf("%q has the headers %v", path, h)
		}
	}
}

// TestLookingLeavesNoRefusals, and shows nobody more than the API would.
func TestLookingLeavesNoRefusals(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "hers", "aes-256-gcm", &vaultpb.Label{Name: "users", Value: "kim"}, &vaultpb.Label{Name: "note", Value: "<script>"})
	create(t, c.Client(nil), "others", "ed25519")
	pages := map[fsm.Role][]string{
		fsm.RoleUser:          {"!others", "to those who oversee", "This page is for", "This page is for"},
		fsm.RoleAuditor:       {"others", "kim label users Encrypt", "This page is for", "has checked"},
		fsm.RoleAdministrator: {"others", "Suspend…", "The master key is post-quantum", "has checked"},
	}
	for _, role := range []fsm.Role{fsm.RoleUser, fsm.RoleAuditor, fsm.RoleAdministrator} { // the auditor sees the user's right once she has a certificate
		sees := pages[role]
		v := loggedIn(t, c, c.Issue(role, "kim", time.Hour, 0)).says("!not known Approvals")
		v.get("keys?q=HERS").says("hers", sees[0]).get("key?name=hers").says("note=<script>", sees[1]).get("ceremonies").says(sees[2]).get("log").says(sees[3])
		v.get("requests?all=on").says("Nothing waits").get("you").says("You have none").get("proof?name=hers").says("has no others")
		v.get("keys?old=on").get("create").get("setting?name=hers&set=class&class=critical").get("log.csv").get("usage.csv")
		v.get("people").get("calendar").get("grants").get("keys?sort=-last-used").says(sees[0])
		v.get("key?name=others").get("proof?name=others").get("change?name=others&do=suspend")
		if v.get("change?name=hers&do=suspend"); role != fsm.RoleAdministrator {
			v.says("The cluster would refuse", "!Reason, for the log")
		}
	}
	uses := must(c.Client(nil).ListUses(t.Context(), &vaultpb.ListUsesRequest{Outcomes: []string{"refused"}}))
	if len(uses.GetItems()) > 0 {
		t.Errorf("refused: %v", uses.GetItems())
	}
}

func TestAChangeIsWhatWasSeen(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ecdsa-p256")
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("change?name=k&do=destroy").says("The cluster would refuse", "deactivate it first")
	stale := v.get("change?name=k&do=compromise").
		says("Version 1: active becomes compromised", "Show what depends on it", "their signatures verify only for a caller who gives a reason").
		form("reason", "leak", "confirm", "k")

	rotate := v.get("change?name=k&do=rotate").form()
	v.send(http.MethodPost, "change", rotate).says("2 in all")
	v.send(http.MethodPost, "change", rotate).says("has changed since you looked")
	v.send(http.MethodPost, "change", stale).says("has changed since you looked", "Version 2: active becomes compromised")

	one := v.get("change?name=k&do=compromise&version=1").says("!Version 2: active").form("reason", "leak")
	v.get("change?" + with(one, []string{"confirm", "k"}).Encode()).says("What would happen") // no link changes anything
	v.send(http.MethodPost, "change", one).says("not the key's name")
	v.send(http.MethodPost, "change", with(one, []string{"confirm", "k", "reason", " "})).says("Give a reason")
	v.send(http.MethodPost, "change", with(one, []string{"confirm", "k"})).
		says("in use 1 compromised", "Version 1 compromised", "Version 2 in use", "2 in all")
	v.get("change?name=k&do=destroy&version=1").says("becomes destroy-scheduled, and is erased in")
}

func TestSearch(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	fill(c, 120)
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "Pay/soon", Algorithm: "aes-256-gcm", RotateEvery: durationpb.New(48 * time.Hour), Labels: []*vaultpb.Label{{Name: "team", Value: "web"}}}))
	v := loggedIn(t, c, c.AdminCertificate)
	for query, want := range map[string]string{
		"q=pay+SOON": "1 key.", "q=team%3Dweb": "1 key.", "due=on": "Rotation in", "q=^team-7/": "1 key.", "q=^7": "No key",
		"q=customer": "50 keys so far", "q=000011": "11 keys.",
		"q=customer&after=after:team-97": "3 keys.", "state=suspended": "No key", "state=odd": "is not a key state",
		"q=a+b+c+d+e+f+g+h+i": "at most 8",
	} {
		v.get("keys?" + query).says(want)
	}
}

// fill makes keys without an HSM: they are only looked at.
func fill(c *transporttest.Cluster, n int) {
	material := fsm.Material{Generation: 1, Blob: make([]byte, 40), MAC: make([]byte, 32)}
	admin := c.Admin
	defer func() { c.Admin = admin }()
	for i := range n {
		if i%100_000 == 99_999 { // what one identity may write in ten minutes is limited
			c.Admin = admin
			c.Admin = c.Cluster.Client(fsm.RoleAdministrator, fmt.Sprint("filler-", i))
		}
		name := fsm.KeyName(fmt.Sprintf("team-%d/customer-%07d", i%1000, i))
		c.Propose(fsm.CreateKey{ID: fsm.KeyID(uuid.NewString()), Name: name, Algorithm: "aes-256-gcm", Class: fsm.ClassStandard, Material: material, Labels: []fsm.Label{{Name: "users", Value: "shop"}}})
	}
}

// BenchmarkSearch times whole pages over TLS, among 20,000 keys; with CONCLAVE_LONG=1 among a million. The floor is a page that looks at no key.
func BenchmarkSearch(b *testing.B) {
	c, n := transporttest.Start(b, "n1"), 20_000
	if os.Getenv("CONCLAVE_LONG") == "1" {
		n = fsm.MaxKeys - 10
	}
	fill(c, n)
	kim := c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	must(c.Client(nil).ChangeGrants(b.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{{Who: "kim", Actions: []string{"encrypt"}, Path: "team-999"}}}))
	for _, who := range []struct {
		name string
		cert tls.Certificate
	}{{"administrator", c.AdminCertificate}, {"user", kim}} {
		v := loggedIn(b, c, who.cert)
		for _, q := range [][2]string{{"floor", "^nothing"}, {"beginning", "^team-999/"}, {"frequent", "customer"}, {"rare", "0019999"}, {"absent", "nothing"}} {
			b.Run(who.name+"/"+q[0], func(b *testing.B) {
				for b.Loop() {
					v.get("keys?q=" + q[1])
				}
			})
		}
		for _, page := range [][2]string{
			{"first page", ""}, {"by last use", "keys?sort=-last-used"}, {"by due date", "keys?sort=due"}, {"list", "keys"},
			{"old versions", "keys?old=on"}, {"one key", "key?name=" + string(filled(999))}, {"inventory", "keys.csv"},
		} {
			b.Run(who.name+"/"+page[0], func(b *testing.B) {
				for b.Loop() {
					v.get(page[1]).says("!not known", "!No answer")
				}
			})
		}
	}
}

// lying changes the replies of a node.
type lying struct {
	*client.Client
	lie func(reply any)
}

func (l *lying) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := l.Client.Invoke(ctx, method, args, reply, opts...)
	if err == nil && l.lie != nil {
		l.lie(reply)
	}
	return err
}

// locally is conclave console.
func locally(t testing.TB, c *transporttest.Cluster, who tls.Certificate) (v *visitor, node *lying, link string) {
	node = &lying{Client: as(c, who)}
	server := httptest.NewUnstartedServer(nil)
	local := console.Local{Who: console.You, Decide: node.Decide, Trusted: must(pki.ParseTrusted(c.CA())), Checkpoint: filepath.Join(t.TempDir(), "state", "checkpoint")}
	server.Config.Handler, link = local.Handler(node, server.Listener.Addr().(*net.TCPAddr).Port)
	server.Start()
	t.Cleanup(server.Close)
	v = visitorOf(t, c)
	v.base = link
	v.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", server.Listener.Addr().String())
	}
	return v.get(link).says("Needs attention"), node, link
}

func TestTheLinkWorksOnce(t *testing.T) {
	c := transporttest.Start(t, "n1")
	v, _, link := locally(t, c, c.AdminCertificate)
	other := &visitor{TB: t, Client: &http.Client{Transport: v.Transport}, base: link}
	for _, path := range []string{link, "keys", "/", "assets/console.css"} {
		other.get(path).says("It works once")
	}
	// No page is served under a name that somebody could have prepared, even with the cookie.
	cookie := v.Jar.Cookies(v.last.Request.URL)[0].String()
	other.get("http://127.0.0.1:"+v.last.Request.URL.Port()+console.Prefix, "Cookie", cookie).says("It works once")
	v.send(http.MethodPost, "request", nil, "Sec-Fetch-Site", "same-site").says("cross-origin")
	v.get(link).says("Needs attention")
}

func TestAnApprovalIsOfWhatWasShown(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, olga := c.Client(nil), c.Issue(fsm.RoleUser, "olga", time.Hour, 0)
	must(admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"olga"}}))
	must(admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: &vaultpb.Approval{Operation: "destroy", Quorum: 1, Groups: []string{"officers"}}}))
	ids := map[string]string{}
	for _, name := range []string{"old", "dear"} {
		create(t, admin, name, "ed25519")
		must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: "old"}))
		_, err := admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY})
		ids[name] = kind.Metadata(err)[kind.MetaRequest]
	}
	harmless := must(admin.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: ids["old"]})).GetRequest()
	loggedIn(t, c, olga).says("Destroy all versions of key old administrator/ada asks for your approval").
		post("request", "id", ids["old"], "do", "approve", "read", "on").says("a node does not have your key")

	v, node, _ := locally(t, c, olga)
	v.get("request?id="+ids["old"]).says("Destroy all versions of key old", "!Last use") // she may not read the key
	loggedIn(t, c, c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)).says("key old administrator/ada waits for approval").
		get("request?id=" + ids["old"]).says("State: verifies only")
	for says, lie := range map[string]func(*vaultpb.RequestReply){
		"Name dear":        func(r *vaultpb.RequestReply) { r.Request.Words = harmless.GetWords() },
		"not the request":  func(r *vaultpb.RequestReply) { r.Request.Command = harmless.GetCommand() },
		"another request ": func(r *vaultpb.RequestReply) { r.Request = harmless },
	} {
		node.lie = func(reply any) {
			if r, is := reply.(*vaultpb.RequestReply); is {
				lie(r)
			}
		}
		v.get("request?id="+ids["dear"]).says(says, "!Name old", "!key old")
	}
	node.lie = func(reply any) {
		if r, is := reply.(*vaultpb.ListRequestsReply); is {
			r.Items[1].Command = nil
		}
	}
	v.get("requests").says("key old", "cannot read")
	node.lie = nil
	read := v.get("request?id="+ids["old"]).form("do", "approve")
	// The script replaces the live parts, which come last, and leaves the words. A hash among those would be the node's latest, and not of what was read.
	if stays, live, _ := strings.Cut(v.body, "data-live"); !strings.Contains(stays, `name="hash"`) || strings.Contains(live, `name="hash"`) {
		t.Error("an update of the page changes what is signed, and not what is shown")
	}
	v.send(http.MethodPost, "request", read).says("Say that you have read it")
	v.send(http.MethodPost, "request", with(read, []string{"read", "on", "hash", ids["old"] + strings.Repeat("0", 44)})).says("another request than you have read")
	v.send(http.MethodPost, "request", with(read, []string{"read", "on"})).says("Approved byolga")
	ada := loggedIn(t, c, c.AdminCertificate).says("waits for you to execute it")
	ada.post("request", "id", ids["old"], "do", "execute").says("executed").get("key?name=old").says("Destruction in 7 days")
	ada.post("request", "id", ids["dear"], "do", "withdraw").says("withdrawn").get("requests?all=on").says("Ended", "key dear")
}

func TestACheckpointFromBeforeAMigrationIsNamed(t *testing.T) {
	c := transporttest.Start(t, "n1")
	lines := strings.Split(must(c.Client(nil).GetCheckpoint(t.Context(), &vaultpb.GetCheckpointRequest{})).GetNote(), "\n")
	v, _, _ := locally(t, c, c.AdminCertificate)
	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, lists := req.(*vaultpb.ListEventsRequest); lists {
			return &vaultpb.EventList{Items: []*vaultpb.Event{{Leaf: 3, Action: string(fsm.ActionMigrate)}}}, nil
		}
		return handle(ctx, req)
	})
	for size, says := range map[string]string{"3": "is of release 0.1", "4": "does not continue"} {
		lines[1] = size
		v.get("log?earlier="+url.QueryEscape(strings.Join(lines, "\n"))).says(says, "!It continues")
	}
}

func TestTheNetworkAndSealModesAreShown(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2")
	v, _, _ := locally(t, c, c.AdminCertificate)
	v.says("Seal modeceremony", "!Serving lease")
	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		if s, ok := reply.(*vaultpb.StatusReply); ok && err == nil {
			s.LeaseLength, s.RevocationWait, s.Nodes[1].Datacenter = durationpb.New(10*time.Second), durationpb.New(12*time.Second), "dc2"
			s.Nodes[0].Links = []*vaultpb.NodeLink{{To: "n2", RoundTrip: durationpb.New(80 * time.Millisecond), Distant: true, Silent: true}}
		}
		return reply, err
	})
	v.get("").says("Between dc1 and dc2: 80ms", "n1 to n2 (no relay)", "Serving lease10s", "wait 12s for a lost node")
}

func TestALogThatLiesDoesNotVerify(t *testing.T) {
	c := transporttest.Start(t, "n1")
	fill(c, 40)
	kept := must(c.Client(nil).GetCheckpoint(t.Context(), &vaultpb.GetCheckpointRequest{})).GetNote()
	create(t, c.Client(nil), "k", "ed25519")
	v, node, _ := locally(t, c, c.AdminCertificate)
	v.get("log?earlier="+url.QueryEscape(kept)).says("these 50 events", "It continues the earlier checkpoint", "Earlier events")
	v.get("log?before=3").says("these 3 events", "!Earlier events").get("log?subject=key/k").says("these 2 events").get("log?actor=nobody").says("No event").get("log?earlier=x").says("is no checkpoint")
	lines := strings.Split(kept, "\n")
	for _, size := range []string{"7", "7000"} {
		lines[1] = size
		v.get("log?earlier=" + url.QueryEscape(strings.Join(lines, "\n"))).says("does not continue")
	}
	create(t, c.Client(nil), "later", "ed25519")
	for says, lie := range map[string]func(*vaultpb.ProveEventsReply){
		"events are missing":   func(r *vaultpb.ProveEventsReply) { r.Items = slices.Delete(r.Items, 7, 9) },
		"begins after its end": func(r *vaultpb.ProveEventsReply) { r.Checkpoint.Floor = &vaultpb.LogFloor{Leaf: 9999} },
		"nothing was compared": func(r *vaultpb.ProveEventsReply) {
			r.Checkpoint.Floor, r.Items = &vaultpb.LogFloor{Leaf: r.Items[49].GetLeaf()}, r.Items[49:]
		},
		"does not continue": func(r *vaultpb.ProveEventsReply) { r.Checkpoint.Consistency = nil },
	} {
		node.lie = func(reply any) {
			if r, is := reply.(*vaultpb.ProveEventsReply); is {
				lie(r)
			}
		}
		v.get("log?all=on").says(says, "The earlier checkpoint stays")
	}
	stranger := transporttest.Serve(t, vaulttest.Start(t, "n1"))
	foreign := must(stranger.Client(nil).GetCheckpoint(t.Context(), &vaultpb.GetCheckpointRequest{}))
	for says, lie := range map[string]func(*vaultpb.ProveKeyReply){
		"not in the tree":  func(r *vaultpb.ProveKeyReply) { r.Items[0].Data[24] ^= 1 },
		"some were":        func(r *vaultpb.ProveKeyReply) { r.Items = r.Items[:1] },
		"or appears twice": func(r *vaultpb.ProveKeyReply) { r.Items[1] = r.Items[0] },
		"not a key that":   func(r *vaultpb.ProveKeyReply) { r.Checkpoint = foreign },
	} {
		node.lie = func(reply any) {
			if r, is := reply.(*vaultpb.ProveKeyReply); is {
				lie(r)
			}
		}
		v.get("proof?name=k").says("This does not verify", says)
	}
}

func TestNodesAtAGlance(t *testing.T) {
	c := transporttest.Start(t, "n1")
	v, node, _ := locally(t, c, c.AdminCertificate)
	node.lie = func(reply any) {
		if s, is := reply.(*vaultpb.StatusReply); is {
			s.Nodes = []*vaultpb.NodeStatus{
				{Id: "a", Datacenter: "west", Standing: "serving", Role: "leader", Applied: 2000, Voter: true, InRoster: true},
				{Id: "b", Datacenter: "east", Standing: "sealed", Sealed: true, Applied: 800, Voter: true, InRoster: true},
				{Id: "c", Datacenter: "west", Standing: "serving", Applied: 1990, DiskTrouble: "its disk is nearly full", Voter: true, InRoster: true},
				{Id: "d", Datacenter: "east", Standing: "unreachable", Role: "unreachable", Voter: true, InRoster: true},
			}
			s.Nodes[0].Fitness = &vaultpb.NodeFitness{DiskSlow: true, DiskLatency: durationpb.New(300 * time.Millisecond)}
		}
	}
	v.get("").says("not every node is healthy", "2 of 4 nodes use keys",
		"Datacenter east b sealed lags by 1,200 entries", "d unreachable Address",
		"Datacenter west a serving leader its disk is slow", "Disk latency300 ms", "c serving disk is filling up", "conclave unseal")
}

func TestASealedClusterIsSaidBeforeTheClick(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "k", "aes-256-gcm")
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("key?name=k").says("!No node uses keys")
	must(c.Client(nil).Seal(t.Context(), &vaultpb.SealRequest{Reason: "night"}))
	v.get("key?name=k").says("No node uses keys").get("change?name=k&do=rotate").says("No node uses keys").get("ceremonies").says("Some nodes are sealed")
}

// FuzzQueriesAreAnswered: whatever stands in an address or a form, the answer is a page, and no fault of the node.
func FuzzQueriesAreAnswered(f *testing.F) {
	c := transporttest.Start(f, "n1")
	create(f, c.Client(nil), "k", "ed25519")
	v := loggedIn(f, c, c.AdminCertificate)
	for _, seed := range []string{"", "k", "\xff\x00", "-1", "18446744073709551615", "^ = %zz", "suspend", strings.Repeat("a/", 500)} {
		f.Add(seed)
	}
	f.Add("9999-12-31")
	f.Fuzz(func(t *testing.T, value string) {
		v := &visitor{TB: t, Client: v.Client, base: v.base}
		for _, query := range []string{
			"keys?q=", "keys?after=", "keys?class=", "key?name=", "change?name=k&do=", "change?name=k&do=suspend&version=", "request?id=", "proof?name=",
			"log?before=", "log?earlier=", "log?subject=", "log?action=key.&after=", "login/callback?state=",
			"keys?sort=", "keys?sort=owner&after=", "keys?sort=owner&after=owner:", "key?name=k&version=", "log?since=", "log?until=",
			"log?subject=k&after=", "people?q=", "people?after=", "grants?who=", "grants?path=", "grants?after=",
			"keys?owner=", "usage?key=", "usage?who=", "usage?outcome=", "usage?period=", "usage?after=", "usage?before=", "log?action=",
			"keys?folder=", "keys?folders=", "keys?old=on&after=", "keys?old=on&q=", "keys?done=", "key?name=k&from=", "create?folder=",
			"setting?name=k&set=", "setting?name=k&set=class&class=", "remedy?event=",
		} {
			if v.get(query + url.QueryEscape(value[:min(len(value), 2000)])); v.last.StatusCode >= 500 || !strings.Contains(v.body, "</html>") {
				t.Errorf("%s: %d %s", query, v.last.StatusCode, v.body)
			}
		}
	})
}

// signer is a custodian's key.
type signer struct{ *ceremony.Identity }

func (s signer) Public() crypto.PublicKey { return ed25519.PublicKey(s.Identity.Public().SigningKey) }
func (s signer) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	return s.Identity.Sign(message), nil
}

func TestTheIncidentPageListsTheSteps(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "cards", "aes-256-gcm", &vaultpb.Label{Name: "users", Value: "kim"})
	c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	v := loggedIn(t, c, c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)).get("key?name=cards").says("What to do if it is compromised")
	v.get("incident?name=cards").says("conclave key suspend cards", "conclave rewrap cards", "Who can decrypt", "kim", "!may be incomplete")
}
