package browser

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"image/png"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; require-trusted-types-for 'script'"

const style = `a, button, input, select, summary { display: block; min-height: 24px; margin: 8px }
.pale { color: #bbb } .wide { width: 600px } .tall { height: 2000px } .bare { outline: none }
.tiny { min-height: 0; height: 10px; width: 10px; margin: 0; padding: 0 }
@media (prefers-color-scheme: dark) { h1 { color: #eee } }`

var scripts = map[string]string{
	"/ran.js":   `document.querySelector("main").append("The script ran.")`,
	"/wrong.js": `console.error("planted error"); setTimeout(() => document.body.append("Done.")); document.body.innerHTML = "x"`,
}

var pages = map[string]string{
	"/": `<a href="/away">Away</a> <a href="#end">Down</a> <form method="post" action="/echo">
		<label for="n">Name</label> <input id="n" name="name" value="old">
		<label>Kind <select name="kind"><option>a<option disabled>b<option value="3">c</select></label>
		<label>Note <textarea name="note"></textarea></label> <label>Sure <input type="checkbox" name="sure"></label>
		<label>Yes <input type="radio" name="r"></label> <label>No <input type="radio" name="r"></label>
		<div class="tall"></div> <button>Send</button></form> <noscript>No script.</noscript>
		<details id="end"><summary>More</summary>Hidden so far. <a href="/">Home</a></details> <script src="/ran.js"></script>`,
	"/faults": `<h3>Skipped</h3> <p class="pale">Pale</p> <input> <p class="wide">Wide</p> <button class="bare">Bare</button>
		<button tabindex="-1">Out</button> <button class="tiny" aria-label="a"></button><button class="tiny" aria-label="b"></button>`,
	"/wrong": `<script>inline()</script> <script src="/wrong.js"></script>`,
}

func serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", policy)
	path, body := r.URL.Path, pages[r.URL.Path]
	switch {
	case path == "/style.css":
		w.Header().Set("Content-Type", "text/css")
		fmt.Fprint(w, style)
		return
	case scripts[path] != "":
		w.Header().Set("Content-Type", "text/javascript")
		fmt.Fprint(w, scripts[path])
		return
	case path == "/away":
		http.Redirect(w, r, "/who", http.StatusSeeOther)
		return
	case path == "/echo":
		body = fmt.Sprintf("Got %q.", []string{r.FormValue("name"), r.FormValue("kind"), r.FormValue("note"), r.FormValue("sure")})
	case path == "/who" && r.TLS != nil && len(r.TLS.PeerCertificates) > 0:
		body = "You are " + r.TLS.PeerCertificates[0].Subject.CommonName
	case path == "/who":
		body = "You are nobody"
	case body == "":
		w.WriteHeader(http.StatusNotFound)
	}
	fmt.Fprintf(w, `<!doctype html><html lang="en"><title>Test</title><link rel="stylesheet" href="/style.css"><main><h1>Test</h1>%s</main>`, body)
}

// site serves on localhost under a private authority, and asks for a client certificate.
func site(t *testing.T) (url, ca, pkcs12 string) {
	dir := t.TempDir()
	cmd := exec.Command("sh", "-ec", `
		new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
		leaf="$new -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:false"
		$new -subj /CN=authority -keyout ca.key -out ca.pem
		$leaf -subj /CN=server -addext subjectAltName=DNS:localhost -keyout server.key -out server.pem
		$leaf -subj /CN=alice -addext extendedKeyUsage=clientAuth -keyout alice.key -out alice.pem
		openssl pkcs12 -export -in alice.pem -inkey alice.key -passout pass: -out alice.p12`)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key"))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(serve))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13}
	server.StartTLS()
	t.Cleanup(server.Close)
	return strings.Replace(server.URL, "127.0.0.1", "localhost", 1), filepath.Join(dir, "ca.pem"), filepath.Join(dir, "alice.p12")
}

func contains(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// recorder keeps the failures of a test for itself.
type recorder struct {
	testing.TB
	failures string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.failures += fmt.Sprintf(format+"\n", args...)
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// failures is what do would fail the test with.
func failures(b *Browser, do func()) string {
	r, done := &recorder{TB: b.t}, make(chan struct{})
	b.t, b.patience = r, time.Second
	go func() {
		defer close(done)
		do()
	}()
	<-done
	b.t, b.patience = r.TB, patience
	return r.failures
}

func TestMouseAndKeyboard(t *testing.T) {
	url, ca, _ := site(t)
	b := Start(t, Options{CACert: ca})
	for _, without := range []bool{false, true} {
		b.WithoutScript(without)
		b.Open(url)
		b.Audit()
		text := b.Text()
		if strings.Contains(text, "The script ran.") == without || strings.Contains(text, "Hidden") {
			t.Errorf("without script %v: %s", without, text)
		}
		b.Press(Tab)
		contains(t, b.Focused(), "Away")
		b.Click("Down")
		b.Click("More")
		b.Await("Hidden so far.")
		b.Fill("Name", "Zoë_1.@ /")
		contains(t, b.Focused(), "Name")
		b.Fill("Kind", "c")
		b.Fill("Note", "one\ntwo")
		b.Click("Sure")
		b.Click("Send")
		contains(t, b.Text(), `Got ["Zoë_1.@ /" "3" "one\r\ntwo" "on"].`)
		b.Open(url)
		b.Fill("Name", "")
		b.Press(Enter)
		contains(t, b.Text(), `Got ["" "a" "" ""].`)
		b.Open(url)
		b.Click("Away")
		contains(t, b.URL()+b.Text(), url+"/who", "You are nobody")
	}
	contains(t, failures(b, func() { b.Await("absent") }), "absent", "You are nobody")
	contains(t, failures(b, func() { b.Click("Absent") }), "there is none")
}

func TestCertificates(t *testing.T) {
	url, ca, pkcs12 := site(t)
	stranger, _, _ := site(t)
	other, plain := httptest.NewTLSServer(http.HandlerFunc(serve)), httptest.NewServer(http.HandlerFunc(serve))
	t.Cleanup(other.Close)
	t.Cleanup(plain.Close)
	file := filepath.Join(t.TempDir(), "other.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	b := Start(t, Options{CACert: ca, ServerCerts: []string{file}, PKCS12: pkcs12})
	for server, want := range map[string]string{url: "alice", other.URL: "nobody", plain.URL: "nobody"} {
		b.Open(server + "/who")
		contains(t, b.Text(), "You are "+want)
	}
	contains(t, failures(b, func() { b.Open(stranger) }), "ERR_CERT_AUTHORITY_INVALID")
	contains(t, failures(b, func() { b.Open("http://192.0.2.1/") }), "ERR_NAME_NOT_RESOLVED")
}

func TestSecurityKeyRewriteAndScreenshot(t *testing.T) {
	url, ca, _ := site(t)
	b := Start(t, Options{CACert: ca})
	b.SecurityKey()
	b.Open(url)
	var made, used string
	b.Eval(`navigator.credentials.create({publicKey: {challenge: new Uint8Array(32), rp: {name: "test"},
		user: {id: new Uint8Array(8), name: "a", displayName: "a"}, pubKeyCredParams: [{type: "public-key", alg: -7}]}}).then(c => c.id)`, &made)
	b.Rewrite(func(_ string, body []byte) []byte {
		return bytes.ReplaceAll(body, []byte("nobody"), []byte("somebody else"))
	})
	b.Click("Away")
	contains(t, b.Text(), "You are somebody else")
	b.Eval(`navigator.credentials.get({publicKey: PublicKeyCredential.parseRequestOptionsFromJSON(
		{challenge: "AAAA", allowCredentials: [{type: "public-key", id: "`+made+`"}]})}).then(c => c.id)`, &used)
	if made == "" || used != made {
		t.Errorf("made %q, used %q", made, used)
	}
	b.Rewrite(nil)
	b.Open(url + "/who")
	contains(t, b.Text(), "You are nobody")
	b.Open(url)
	b.Size(400, 300)
	t.Setenv("CONCLAVE_SCREENSHOTS", t.TempDir())
	shot, err := os.ReadFile(b.Screenshot("home"))
	if err != nil {
		t.Fatal(err)
	}
	if size, err := png.DecodeConfig(bytes.NewReader(shot)); err != nil || size.Width > 400 || size.Height < 2000 {
		t.Errorf("the screenshot is %d by %d: %v", size.Width, size.Height, err)
	}
}

func TestAuditFindsPlantedFaults(t *testing.T) {
	url, ca, _ := site(t)
	b := Start(t, Options{CACert: ca})
	expect := func(want ...string) {
		t.Helper()
		var rules []string
		for _, finding := range b.Findings() {
			rule, _, _ := strings.Cut(finding, ":")
			rules = append(rules, rule)
		}
		slices.Sort(rules)
		if rules = slices.Compact(rules); !slices.Equal(rules, want) {
			t.Errorf("found %v, not %v", rules, want)
		}
	}
	b.Open(url + "/faults")
	expect("color-contrast", "focus-outline", "heading-order", "label", "tab-reach", "target-size")
	b.Size(320, 600)
	expect("color-contrast", "focus-outline", "heading-order", "horizontal-scroll", "label", "tab-reach", "target-size")
	b.Open(url)
	expect()
	b.Dark(true)
	r := &recorder{TB: t}
	b.t = r
	b.Audit()
	b.t = t
	contains(t, r.failures, "color-contrast")
}

func TestAuditOfAPageThatUpdatesItself(t *testing.T) {
	url, ca, _ := site(t)
	b := Start(t, Options{CACert: ca})
	// The update comes between a press of Tab and the look at its result.
	updateOnTab := func(path, update string, once bool) {
		b.Open(url + path)
		b.Eval(fmt.Sprintf(`addEventListener("keyup", () => { %s }, {once: %t})`, update, once), nil)
	}
	for name, update := range map[string]string{
		"pushes the focus out of view": `document.querySelector("h1").after(document.querySelector(".tall"))`,
		"replaces a control":           `const old = document.querySelector("button"); old.replaceWith(old.cloneNode(true))`,
	} {
		updateOnTab("/", update, true)
		if findings := b.Findings(); len(findings) > 0 {
			t.Errorf("an update that %s counts as a fault: %v", name, findings)
		}
	}
	updateOnTab("/faults", `document.querySelector("h1").textContent = "Test"`, false)
	contains(t, strings.Join(b.Findings(), "\n"), "focus-outline", "tab-reach")
}

func TestFaultsOfPagesFailTheTest(t *testing.T) {
	url, ca, _ := site(t)
	r := &recorder{}
	t.Run("recorded", func(t *testing.T) {
		r.TB = t
		b := Start(t, Options{CACert: ca})
		b.Open(url + "/missing")
		b.Open(url + "/wrong")
		b.Await("Done.")
		b.Rewrite(func(_ string, body []byte) []byte { return append(body, "<style>p {}</style>"...) })
		b.Open(url + "/who")
		b.t = r
	})
	contains(t, r.failures, "inline script", "inline style", "TrustedHTML", "Uncaught TypeError", "planted error")
	if strings.Contains(r.failures, "status of 404") {
		t.Errorf("a status counts as a fault: %s", r.failures)
	}
}
