package leave_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/rig"
)

var hello, tenant = toBase64([]byte("hello")), toBase64([]byte("acme"))

// exchange is a request that a restored key must answer as Conclave did.
type exchange struct {
	path    string
	request object
	field   string
	want    any // any: a JSON value
}

// shopKey is a key of the folder shop, which gets three versions.
type shopKey struct {
	name, use string
	create    object
	described string // by the restored key: its type, its three minimum versions, and its settings
}

var shopKeys = []shopKey{
	{"orders", "encrypt", object{}, "aes256-gcm96 0 1 0"},
	{
		"small", "encrypt", object{"type": "aes128-gcm96", "exportable": true, "auto_rotate_period": "2400h"},
		"aes128-gcm96 0 1 0 exportable 2400h",
	},
	{"emails", "converge", object{"derived": true, "convergent_encryption": true}, "aes256-gcm96 0 1 0 derived"},
	{"index", "hmac", object{"type": "hmac", "key_size": 32}, "hmac 0 1 0"},
	{"inbox", "encrypt", object{"type": "rsa-2048-oaep"}, "rsa-2048 0 1 0"},
	{"rsa", "sign", object{"type": "rsa-2048"}, "rsa-2048 0 1 0"},
	{"p256", "sign", object{"type": "ecdsa-p256"}, "ecdsa-p256 0 1 0"},
	{"p384", "sign", object{"type": "ecdsa-p384"}, "ecdsa-p384 0 1 0"},
	{"p521", "sign", object{"type": "ecdsa-p521"}, "ecdsa-p521 0 1 0"},
	{"ed25519", "sign", object{"type": "ed25519"}, "ed25519 0 1 0"},
	{"retired", "encrypt", object{}, "aes256-gcm96 0 2 3"},
	{"trimmed", "encrypt", object{}, "aes256-gcm96 2 2 2"},
	{"gap", "encrypt", object{}, "aes256-gcm96 0 1 0"},
	{"stolen", "hmac", object{"type": "hmac", "key_size": 32}, "hmac 0 1 0"},
	{"leaked", "sign", object{"type": "rsa-2048"}, "rsa-2048 0 1 0"},
	{"paused", "encrypt", object{}, "aes256-gcm96 0 1 0"},
}

// gone has the versions that a restored key must refuse.
var gone = map[string]int{"retired": 1, "trimmed": 1, "gap": 2, "stolen": 2, "leaked": 2}

// useVersion has a server use the key's latest version, and returns how that can be checked.
func (k shopKey) useVersion(s transitServer, version int) exchange {
	s.t.Helper()
	switch request := (object{"key_version": version, "input": hello}); k.use {
	case "sign":
		signature := s.call("shop/sign/"+k.name, request)["signature"]
		return exchange{"shop/verify/" + k.name, object{"input": hello, "signature": signature}, "valid", true}
	case "hmac":
		return exchange{"shop/hmac/" + k.name, request, "hmac", s.call("shop/hmac/"+k.name, request)["hmac"]}
	case "converge":
		request = object{"key_version": version, "plaintext": hello, "context": tenant}
		return exchange{"shop/encrypt/" + k.name, request, "ciphertext", s.call("shop/encrypt/"+k.name, request)["ciphertext"]}
	}
	ciphertext := s.call("shop/encrypt/"+k.name, object{"key_version": version, "plaintext": hello})["ciphertext"]
	return exchange{"shop/decrypt/" + k.name, object{"ciphertext": ciphertext}, "plaintext", hello}
}

func (s transitServer) wantAnswer(e exchange) {
	s.t.Helper()
	if got, err := s.try(e.path, e.request); err != nil || got[e.field] != e.want {
		s.t.Errorf("%s %v: got %v, %v; want %v", e.path, e.request, got, err, e.want)
	}
}

func (s transitServer) wantRefusal(e exchange) {
	s.t.Helper()
	if got, err := s.try(e.path, e.request); err == nil {
		s.t.Errorf("%s %v: got %v, want an error", e.path, e.request, got)
	}
}

func (s transitServer) describe(name string) string {
	s.t.Helper()
	k := s.call("shop/keys/"+name, nil)
	text := fmt.Sprint(k["type"], " ", k["min_available_version"], k["min_decryption_version"], k["min_encryption_version"])
	for _, setting := range []string{"derived", "exportable"} {
		if k[setting] == true {
			text += " " + setting
		}
	}
	if seconds, _ := k["auto_rotate_period"].(float64); seconds != 0 {
		text += fmt.Sprintf(" %vh", seconds/3600)
	}
	return text
}

// history is what applications have stored with the keys of the folder shop.
type history struct {
	byVersion map[string][]exchange // by key
	others    []exchange
	converted []exchange // Vault reads these only after the conversion
}

// TestGoingBack restores the transit format in the key libraries of Vault and OpenBao, and in a server if bao is on the PATH.
func TestGoingBack(t *testing.T) {
	c := rig.StartWithClock(t, "--nodes", "1")
	m := newMachine(t, c.Shell)
	secure := c.TLS(t)
	secure.Certificates = []tls.Certificate{checked(tls.LoadX509KeyPair(c.Getenv("CONCLAVE_CERT"), c.Getenv("CONCLAVE_KEY")))}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: secure}}
	conclave := transitServer{t, "https://" + c.Leader(t).API, "conclave-client-certificate", client}
	h := fillShop(m, conclave)
	stopVersions(m, c, conclave)
	m.Run(t, "conclave backup save last.backup")
	c.Stop()

	extract := "conclave-extract last.backup --increment none --format transit --include-stopped shop/paused shop/ --share=" +
		filepath.Dir(c.CACert) + "/{alice,bob}.custodian"
	for dir, flags := range map[string]string{"vault": "--for vault", "openbao": "--for openbao", "either": ""} {
		m.Run(t, "code=0; "+extract+" --out "+dir+" "+flags+" || code=$?; [ $code -eq 5 ]")
	}
	checkLeftOut(m)
	h.others = append(h.others, convertRows(m)...)

	for product, start := range map[string]func(t *testing.T, dir string) transitServer{
		"vault/library":   func(t *testing.T, dir string) transitServer { return startLibrary(t, m, "vault", dir) },
		"openbao/library": func(t *testing.T, dir string) transitServer { return startLibrary(t, m, "openbao", dir) },
		"openbao/server":  func(t *testing.T, dir string) transitServer { return startOpenBao(t, m, dir) },
	} {
		if _, err := exec.LookPath("bao"); err != nil && product == "openbao/server" {
			t.Log("bao is not on the PATH, so only the libraries are the judges")
			continue
		}
		for _, dir := range []string{filepath.Dir(product), "either"} {
			t.Run(product+" with the files for "+dir, func(t *testing.T) { h.checkRestored(start(t, dir), dir != "either") })
		}
	}
}

func fillShop(m machine, conclave transitServer) history {
	h := history{byVersion: map[string][]exchange{}}
	var rows strings.Builder
	for version := 1; version <= 3; version++ {
		for _, k := range shopKeys {
			if version == 1 {
				conclave.call("shop/keys/"+k.name, k.create)
			} else {
				conclave.call("shop/keys/"+k.name+"/rotate", object{})
			}
			h.byVersion[k.name] = append(h.byVersion[k.name], k.useVersion(conclave, version))
		}
		for _, pairs := range []object{{}, {"context": tenant}, {"associated_data": hello}, {"context": tenant, "associated_data": hello}} {
			request := maps.Clone(pairs)
			request["plaintext"] = hello
			ciphertext := conclave.call("shop/encrypt/orders", request)["ciphertext"]
			fmt.Fprint(&rows, ciphertext)
			for name, value := range pairs {
				fmt.Fprintf(&rows, "\t%s=%s", name, value)
			}
			fmt.Fprintln(&rows)
			if pairs["ciphertext"] = ciphertext; pairs["context"] != nil {
				h.converted = append(h.converted, exchange{"shop/decrypt/orders", pairs, "plaintext", hello})
			}
		}
	}
	m.write("rows.tsv", []byte(rows.String()))
	m.Run(m.t, `printf '%s\ttable=all orders\tété=à\n' \
			"$(printf hello | conclave encrypt shop/orders --context 'table=all orders' --context été=à --field ciphertext)" >>rows.tsv
		conclave key public shop/p256 >partner.pem
		conclave key import shop/partner --algorithm ecdsa-p256 --public-file partner.pem
		conclave key create shop/dash- --algorithm aes-256-gcm`)
	signature := strings.Replace(h.byVersion["p256"][2].request["signature"].(string), ":v3:", ":v1:", 1)
	dashed := m.Run(m.t, "printf hello | conclave encrypt shop/dash- --field ciphertext")
	m.write("dash.tsv", []byte(dashed))
	h.others = append(h.others, exchange{"shop/verify/partner", object{"input": hello, "signature": signature}, "valid", true})
	return h
}

// stopVersions also makes a key for each cause for which a whole key is left out.
func stopVersions(m machine, c *rig.Cluster, conclave transitServer) {
	conclave.call("shop/keys/retired/config", object{"min_decryption_version": 2, "min_encryption_version": 3})
	m.Run(m.t, `for version in trimmed:1 gap:2; do
			conclave key deactivate shop/${version%:*} --version ${version#*:} --reason old --yes
			conclave key destroy shop/${version%:*} --version ${version#*:} --reason old --override-in-use
		done
		for key in stolen leaked; do conclave key compromise shop/$key --version 2 --reason leaked --yes; done
		conclave key deactivate shop/paused --version 2 --reason old --yes
		conclave key suspend shop/paused --reason drill`)
	c.Idle(m.t, 8*24*time.Hour)
	// A node erases at most every ten minutes, and its first erasure may begin between the two destructions.
	awaitStates(m, "destroyed destroyed|destroyed destroying|destroying destroyed")
	c.Idle(m.t, 10*time.Minute)
	awaitStates(m, "destroyed destroyed")
	m.Run(m.t, `conclave key create shop/kem --algorithm ml-kem-768
		conclave key create shop/locked --algorithm aes-256-gcm --label team=web
		conclave lockdown start --label team=web --reason drill --yes
		conclave key create shop/waiting --algorithm aes-256-gcm
		conclave key rotate shop/waiting --activate-at "$(date -u -d '+30 days' +%FT%TZ)"
		(umask 077; head -c 32 /dev/urandom >twin.key)
		for key in elsewhere shop/twin; do conclave key import $key --algorithm aes-256-gcm --plain-file twin.key; done
		conclave key compromise elsewhere --reason leaked --yes`)
}

// awaitStates waits until the states of the two versions that stopVersions destroys match a regular expression.
func awaitStates(m machine, pattern string) {
	rig.Eventually(m.t, "the states "+pattern, func() error {
		_, err := m.Try(`states="$(conclave key show shop/trimmed --field versions.0.state)"
			states+=" $(conclave key show shop/gap --field versions.1.state)"
			echo "$states"
			grep -qxE '` + pattern + `' <<<"$states"`)
		return err
	})
}

func checkLeftOut(m machine) {
	got := m.Run(m.t, `jq -r '.[] | select(.left_out) | "\(.name) \(.version): \(.left_out | split(";")[0])"' vault/keys.json`)
	const want = `shop/kem 1: the transit format has no key with the algorithm ml-kem-768
shop/leaked 2: it is compromised
shop/locked 1: it is under a lockdown
shop/stolen 2: it is compromised
shop/twin 1: its latest version, 1, is compromised under another name
shop/waiting 1: its latest version, 2, is pre-active
shop/waiting 2: its latest version, 2, is pre-active
`
	if got != want {
		m.t.Errorf("these are left out:\n%s", got)
	}
}

func convertRows(m machine) (all []exchange) {
	for _, run := range []struct{ name, restored, file string }{{"orders", "orders", "rows.tsv"}, {"dash-", "dash-_", "dash.tsv"}} {
		lines := slices.Collect(strings.Lines(m.Run(m.t, python+" -I convert.py vault shop/"+run.name+" <"+run.file)))
		if len(lines) != strings.Count(string(m.read(run.file)), "\n") {
			m.t.Errorf("%s became %q", run.file, lines)
		}
		for _, line := range lines {
			all = append(all, exchange{"shop/decrypt/" + run.restored, nil, "plaintext", hello})
			checked(0, json.Unmarshal([]byte(line), &all[len(all)-1].request))
		}
	}
	said := m.Refuses(m.t, "{ cut -f 1 rows.tsv | head -n 2; cat dash.tsv; echo; } | "+python+" -I convert.py vault shop/orders")
	for _, want := range []string{"}\nnull\nnull\nnull\n", "line 2: its context is missing", "line 3: it is no ciphertext of shop/orders"} {
		if !strings.Contains(said, want) {
			m.t.Errorf("%q is not in:\n%s", want, said)
		}
	}
	return all
}

func (h history) checkRestored(s transitServer, hasHMACType bool) {
	for _, e := range h.others {
		s.wantAnswer(e)
	}
	for _, e := range h.converted {
		s.wantRefusal(e)
	}
	for _, k := range shopKeys {
		want := k.described
		if !hasHMACType && k.use == "hmac" {
			want = strings.Replace(want, "hmac", "aes256-gcm96", 1)
			s.wantRefusal(exchange{path: "shop/encrypt/" + k.name, request: object{"plaintext": hello}})
		}
		if got := s.describe(k.name); got != want {
			s.t.Errorf("%s is %q, want %q", k.name, got, want)
		}
		s.wantAnswer(k.useVersion(s, 3))
		s.call("shop/hmac/"+k.name, object{"input": hello, "key_version": 3})
		s.call("shop/keys/"+k.name+"/rotate", object{})
		s.wantAnswer(k.useVersion(s, 4))
		h.checkVersions(s, k.name, gone[k.name])
	}
	// A version comes back from the archive if it was only stopped, but never if it was destroyed or left out.
	for name, minimums := range map[string][]int{
		"retired": {1}, "trimmed": {2}, "gap": {3, 2, 1}, "stolen": {3, 2, 1}, "rsa": {3, 1}, "leaked": {2},
	} {
		for _, minimum := range minimums {
			s.call("shop/keys/"+name+"/config", object{"min_decryption_version": minimum})
		}
	}
	for name, refused := range map[string]int{"retired": 0, "trimmed": 1, "gap": 2, "rsa": 0} {
		h.checkVersions(s, name, refused)
	}
	leaked := h.byVersion["leaked"][1]
	leaked.want = false
	s.wantAnswer(leaked)
	s.wantAnswer(h.byVersion["stolen"][0])
	stolen, emptyKey := h.byVersion["stolen"][1], hmac.New(sha256.New, nil)
	emptyKey.Write(fromBase64(hello))
	if got, _ := s.try(stolen.path, stolen.request); got["hmac"] == stolen.want || got["hmac"] == vaultText(2, emptyKey.Sum(nil)) {
		s.t.Errorf("the omitted version makes a MAC that others can make: %v", got)
	}
	s.wantRefusal(exchange{path: "shop/encrypt/gap", request: object{"plaintext": hello, "key_version": 2}})
}

func (h history) checkVersions(s transitServer, name string, refused int) {
	s.t.Helper()
	for i, e := range h.byVersion[name] {
		if i+1 == refused {
			s.wantRefusal(e)
		} else {
			s.wantAnswer(e)
		}
	}
}
