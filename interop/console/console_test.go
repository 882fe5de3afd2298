// Package console_test opens the console in Debian's Chromium, against clusters of real processes. With CONCLAVE_SCREENSHOTS=DIR it leaves a picture of each page there.
package console_test

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/conclave-vault/conclave/interop/browser"
	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

func address(n rig.Node) string {
	return "https://" + strings.Replace(n.API, "127.0.0.1", "localhost", 1) + "/console/"
}

func secret(c *rig.Cluster, name string) string { return filepath.Join(filepath.Dir(c.CACert), name) }

// administrator has his certificate in the browser, and has logged in at a node.
func administrator(t *testing.T, c *rig.Cluster, n rig.Node) *browser.Browser {
	c.Run(t, `openssl pkcs12 -export -in "$CONCLAVE_CERT" -inkey "$CONCLAVE_KEY" -out admin.p12 -passout pass:`)
	b := browser.Start(t, browser.Options{CACert: c.CACert, PKCS12: filepath.Join(c.Dir, "admin.p12")})
	b.Open(address(n))
	b.Click("Log in with my certificate")
	b.Await("Needs attention")
	return b
}

// locally runs conclave console, and opens its link.
func locally(t *testing.T, c *rig.Cluster, command string) *browser.Browser {
	p, link := c.Terminal(t).Background(t, "exec "+command), ""
	rig.Eventually(t, "the link", func() error {
		if link = regexp.MustCompile(`http://\S+\n`).FindString(p.Output()); link == "" {
			return fmt.Errorf("it says: %s", p.Output())
		}
		return nil
	})
	b := browser.Start(t, browser.Options{})
	b.Open(strings.TrimSpace(link))
	b.Await("Needs attention")
	return b
}

// look checks the page's accessibility on a desk in daylight, and on a telephone at night.
func look(b *browser.Browser, name string) {
	b.Size(390, 844)
	b.Dark(true)
	b.Screenshot(name + "-small")
	b.Size(360, 740)
	b.Audit()
	b.Size(1280, 800)
	b.Dark(false)
	b.Screenshot(name)
	b.Audit()
}

func await(b *browser.Browser, all ...string) {
	for _, text := range all {
		b.Await(text)
	}
}

func lacks(t *testing.T, b *browser.Browser, text string) {
	t.Helper()
	if strings.Contains(b.Text(), text) {
		t.Errorf("the page says %q:\n%s", text, b.Text())
	}
}

func TestTheConsole(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, `conclave key create payments/api --algorithm ecdsa-p256 --label users=demo --label team=web --description "Signs the <b>receipts</b>"
		conclave key create payments/cards --algorithm aes-256-gcm --rotate-every 20d
		conclave key create web/cookies --algorithm hmac-sha256
		conclave key create archive/`+strings.Repeat("long", 25)+` --algorithm ed25519
		echo receipt >receipt; . `+filepath.Join(filepath.Dir(secret(c, "")), "user.env.sh")+`; conclave sign payments/api --in receipt --out signature
		. `+filepath.Join(filepath.Dir(secret(c, "")), "env.sh"))
	for _, part := range []struct {
		name string
		run  func(*testing.T, *rig.Cluster)
	}{
		{"manual", theManual}, {"keys", keys}, {"without script", withoutScript}, {"approvals", approvals}, {"log", log}, {"provider", provider},
		{"officer", officer}, {"treasury", treasury}, {"ceremonies", ceremonies}, {"second factors", factors}, {"nodes", nodes},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, c) })
	}
}

func theManual(t *testing.T, c *rig.Cluster) {
	page := c.Page(t, "console.md")
	command := page.Take("")
	b := locally(t, c, command)
	look(b, "cluster")
	b.Click("Log")
	b.Await("Your browser has checked")
	b = locally(t, c, command)
	b.Click("Log")
	b.Await("It continues the earlier checkpoint") // that the first one has kept
	page.Next("certutil")
	page.Next("pk12util")
	if kept := c.Run(t, "certutil -d sql:$HOME/.pki/nssdb -K"); !strings.Contains(kept, " ec ") {
		t.Errorf("the browser has no key: %s", kept)
	}
	if found := page.Rest(); !strings.Contains(found, "dev/probe") || !strings.Contains(found, "payments/cards") || strings.Contains(found, "web/cookies") {
		t.Errorf("the search finds:\n%s", found)
	}
}

// tabTo uses the keyboard alone.
func tabTo(t *testing.T, b *browser.Browser, name string) {
	t.Helper()
	for range 60 {
		if b.Press(browser.Tab); b.Focused() == name {
			return
		}
	}
	t.Fatalf("Tab does not reach %q", name)
}

func keys(t *testing.T, c *rig.Cluster) {
	b := administrator(t, c, c.Nodes[0])
	var cookies string
	if b.Eval("document.cookie", &cookies); cookies != "" {
		t.Errorf("scripts read %q", cookies)
	}
	b.Click("Keys")
	look(b, "keys")
	b.Fill("Search", "PAY api") // and no Enter
	b.Await("1 key.")
	lacks(t, b, "payments/cards")

	tabTo(t, b, "payments/api")
	b.Press(browser.Enter)
	await(b, "Signs the <b>receipts</b>", "demo label users Sign", "Activate, version 1")
	b.Click("demo")
	b.Await("demo: sign, 1 time")
	b.Click("What is not possible now, and why")
	b.Await("deactivate it first")
	look(b, "key")
	tabTo(t, b, "Suspend…")
	b.Press(browser.Enter)
	await(b, "Version 1: active becomes suspended", "Show what depends on it")
	tabTo(t, b, "Reason, for the log")
	b.Press("odd traffic", browser.Enter)
	b.Await("active → suspended")
	c.Refuses(t, "conclave sign payments/api --in receipt --addr "+c.Nodes[2].API)

	b.Click("Report a compromise…")
	b.Await("this cannot be undone")
	look(b, "change")
	b.Open(address(c.Nodes[1]) + "key?name=payments/cards") // the session is good there, too
	b.Await("Rotation in 20 days")
	b.Open(address(c.Nodes[1]) + "key?name=nothing")
	b.Await("There is no key")
	look(b, "problem")
}

func withoutScript(t *testing.T, c *rig.Cluster) {
	b := administrator(t, c, c.Nodes[1])
	b.WithoutScript(true)
	b.Click("Cluster")
	lacks(t, b, "Pause updates")
	b.Click("Keys")
	b.Fill("State", "suspended")
	b.Click("Find")
	b.Await("1 key.")
	b.Click("payments/api")
	b.Click("Resume…")
	b.Fill("Reason, for the log", "it was a test")
	b.Click("Resume version 1")
	b.Await("suspended → active")
	b.Click("Prove these events")
	b.Await("This node has checked that these 5 events")
	lacks(t, b, "Your browser")
	b.Click("Log")
	b.Fill("A checkpoint that you have kept", strings.ReplaceAll(c.Run(t, "conclave log checkpoint"), "\n", "\r"))
	b.Click("Compare")
	b.Await("It continues the earlier checkpoint")
}

func approvals(t *testing.T, c *rig.Cluster) {
	c.Run(t, "conclave request require destroy 1; conclave key deactivate web/cookies --reason old --yes")
	b, alice := administrator(t, c, c.Nodes[0]), locally(t, c, "conclave console --identity "+secret(c, "alice.custodian"))
	b.Open(address(c.Nodes[0]) + "change?name=web/cookies&do=destroy")
	b.Await("It needs approval by 1 of @custodians")
	b.Fill("Reason, for the log", "the shop has closed")
	b.Fill("Type the key's name", "web/cookies")
	b.Click("Schedule destruction of version 1")
	b.Await("Nothing is done yet")

	alice.Await("key web/cookies administrator/admin asks for your approval") // her page has updated itself
	alice.Click("Approvals")
	look(alice, "inbox")
	alice.Click("Destroy all versions of key web/cookies")
	await(alice, "version 1", "7 days after the request is executed", "“the shop has closed”")
	lacks(t, alice, "As CBOR")
	look(alice, "request")
	alice.Click("The signed bytes")
	alice.Await(fmt.Sprintf("%x", "the shop has closed"))
	alice.Click("I have read what will be executed")
	alice.Click("Sign my approval")
	alice.Await("approved")

	b.Await("nothing is done until you execute it")
	b.Click("Execute")
	b.Await("executed")
	if shown := c.Run(t, "conclave key show web/cookies -o json"); !strings.Contains(shown, "destroy-scheduled") {
		t.Errorf("the key: %s", shown)
	}
}

func log(t *testing.T, c *rig.Cluster) {
	b := administrator(t, c, c.Nodes[2])
	b.Click("Log")
	await(b, "events against the signed checkpoint. It remembers", "Suspend key/payments/api")
	lacks(t, b, "In force on every node key/")
	for range 9 { // trees of many shapes
		c.Run(t, "conclave key rotate payments/cards")
		b.Click("Log")
		b.Await("The log continues the")
	}
	b.Click("Show housekeeping")
	b.Click("Find")
	b.Await("Your browser has checked these 50 events")
	var events string // with the exact records, which are folded
	if b.Eval(`document.querySelector(".events").textContent`, &events); !strings.Contains(events, "barrier.done") {
		t.Errorf("no housekeeping among: %s", events)
	}
	b.Eval(`document.getElementById("until").value = "2001-01-01"`, nil) // typing a date depends on the locale
	b.Click("Find")
	b.Await("No event that the nodes keep fits")
	b.Click("the whole log")
	b.Await("The log continues the")
	b.Click("Earlier events")
	await(b, "Event 0 ", "The log continues the")
	b.Fill("About", "demo")
	b.Click("Find")
	await(b, "demo valid until", "Your browser has checked")
	look(b, "log-about")
	b.Click("the whole log")
	b.Await("Your browser has checked these 50 events")
	b.Fill("Subject", "key/payments/api")
	b.Click("Find")
	b.Await("Your browser has checked these 5 events")
	b.Click("The signed checkpoint")
	b.Await(strings.Split(strings.TrimSpace(c.Run(t, "conclave log keys")), "\n")[2])
	look(b, "log")

	proof := address(c.Nodes[2]) + "proof?name=payments/api"
	for says, lie := range map[string][2]string{
		"the page shows another reason": {`>odd traffic<`, ">routine<"},
		"the page shows another actor":  {`(data-field="actor">)administrator/admin`, "${1}user/demo"},
		"is not in the tree":            {`data-path="[^"]*"`, `data-path="` + strings.Repeat("A", 43) + `="`},
		"the signature is wrong":        {`(data-note="[^\n]*\n)`, "${1}1"},
		"the key has other events":      {`(?s)(<ol class="events">)\s*<li.*?</li>`, "$1"},
	} {
		b.Rewrite(func(_ string, body []byte) []byte {
			return regexp.MustCompile(lie[0]).ReplaceAll(bytes.Clone(body), []byte(lie[1]))
		})
		b.Open(proof)
		b.Await(says)
	}
	b.Rewrite(func(_ string, body []byte) []byte {
		return regexp.MustCompile(`(?s)(<ol class="events">)\s*<li.*?</li>`).ReplaceAll(body, []byte("$1"))
	})
	b.Open(address(c.Nodes[2]) + "log?all=on")
	b.Await("events are missing among these")
	b.Rewrite(nil)
	b.Open(proof)
	b.Await("and that none is left out")
	look(b, "proof")

	// What the browser remembers is now of another history.
	b.Eval(`for (const [origin, note] of Object.entries(localStorage)) localStorage.setItem(origin, note.replace(/\n\d+\n/, "\n21\n"))`, nil)
	b.Click("Log")
	b.Await("Your browser finds that this does not verify: the log does not continue the 21 events")
	b.Click("Forget this checkpoint: I know the reason")
	b.Await("It remembers the checkpoint")
}

func provider(t *testing.T, c *rig.Cluster) {
	p, certificate := oidctest.Start(t), filepath.Join(c.Dir, "provider.crt")
	if err := os.WriteFile(certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "conclave provider add sso --issuer "+p.URL+" --ca provider.crt --audience conclave --scope email --identity-claim email; conclave grant sso/kim@example.com sign payments/api")
	b := browser.Start(t, browser.Options{CACert: c.CACert, ServerCerts: []string{certificate}})
	b.Open(address(c.Nodes[1]) + "keys?q=payments")
	look(b, "login")
	b.Click("Log in with sso")
	b.Fill("Username:", "kim")
	b.Fill("Password:", "secret")
	b.Click("Login")
	await(b, "1 key.", "payments/api") // where she wanted to go, and only what is hers
	b.Click("sso/kim@example.com")
	b.Click("Log out")
	b.Await("With a token")
	c.Run(t, `conclave token list -o json | jq -e '.items[] | select(.name == "sso/kim@example.com") | .revoked'`)
}

// officer follows what needs attention to a key, and from there to the people and their grants.
func officer(t *testing.T, c *rig.Cluster) {
	c.Run(t, `conclave key create releases/signing --algorithm ed25519 --label team=build --label env=prod
		conclave key update releases/signing --label team=platform --description "Signs releases" --rotate-every 90d
		conclave key compromise releases/signing --reason "found in a build log" --yes
		conclave key suspend payments/cards --reason "unusual traffic"
		conclave key destroy releases/signing --reason replaced || true # it waits for approval
		conclave group add billing demo
		conclave grant @billing encrypt,decrypt payments --hours "mon-fri 08:00-18:00 UTC" --reason "monthly invoices"
		conclave deny demo export payments`)
	b := administrator(t, c, c.Nodes[0])
	await(b, "found in a build log", "unusual traffic", "web/cookies version 1 will be destroyed in", "your request waits for approval")
	look(b, "attention")
	b.Click("releases/signing")
	await(b, "Label team: build → platform", "It is rotated every 90 days", "BEGIN PUBLIC KEY")
	look(b, "key-updated")
	b.Click("What to do if it is compromised")
	look(b, "incident")

	first := func(want string) {
		t.Helper()
		rig.Eventually(t, "the order", func() error {
			var name string
			if b.Eval(`document.querySelector("tbody th").textContent`, &name); name != want {
				return fmt.Errorf("the list begins with %s, not %s", name, want)
			}
			return nil
		})
	}
	rig.Eventually(t, "the report of a first use", func() error {
		if b.Open(address(c.Nodes[0]) + "keys?q=payments/api"); strings.Contains(b.Text(), "none known") {
			return fmt.Errorf("the list says: %s", b.Text())
		}
		return nil
	})
	b.Click("Keys")
	b.Click("Name")
	first("web/cookies")
	b.Click("Last use")
	first("payments/api")
	look(b, "keys-sorted")
	b.Fill("Sort by", "newest")
	first("releases/signing")

	b.Click("People")
	await(b, "custodian/alice", "sso/kim@example.com 1 revoked", "@billing")
	look(b, "people")
	b.Click("Grants of demo")
	await(b, "monthly invoices", "deny export a key")
	lacks(t, b, "kim@example.com")
	look(b, "grants")
	b.Click("Calendar")
	await(b, "node-certificate", "automatic")
	look(b, "calendar")

	c.Run(t, `echo '{period: 24h, chains: [{chain_id: 1, fees: {per_transaction: "0.02", per_period: "1"},' >rules.yaml
		echo '  limits: [{asset: ETH, to: any, per_period: "20"}]}]}' >>rules.yaml
		conclave wallet create treasury/hot --chain ethereum --rules rules.yaml`)
	b.Click("Wallets")
	look(b, "wallets")
	b.Click("treasury/hot")
	b.Await("20 of 20")
	look(b, "wallet")
}

func unseal(c *rig.Cluster, custodian string) string {
	return "conclave unseal --identity " + secret(c, custodian+".custodian")
}

func ceremonies(t *testing.T, c *rig.Cluster) {
	b := administrator(t, c, c.Nodes[0])
	c.Run(t, "conclave seal --reason drill --yes")
	await(b, "0 of 3", "Sealed nodes wait for custodians")
	look(b, "cluster-sealed")
	b.Click("Ceremonies")
	c.Terminal(t).Background(t, unseal(c, "alice"))
	await(b, "n1 has accepted 1 of 2 shares", "n3 has accepted 1 of 2 shares", "alice gave the share")
	look(b, "ceremony-unseal")
	c.Run(t, unseal(c, "bob"))
	b.Await("No ceremony is open")

	// The second custodian types what the room says, and nothing else.
	follow := func(custodian string, given ...string) {
		command := regexp.MustCompile(`conclave ceremony \w+ .*--identity FILE`).FindString(b.Text())
		c.Run(t, strings.NewReplacer(append(given, "--identity FILE", "--identity "+secret(c, custodian+".custodian"))...).Replace(command))
		b.Await("No ceremony is open")
	}
	c.Run(t, "conclave ceremony roster --restart-within 2h --identity "+secret(c, "alice.custodian"))
	b.Click("Cluster")
	b.Click("A ceremony is open: Change the roster of nodes")
	b.Await("alice signed")
	lacks(t, b, "Words to compare")
	follow("bob")
	c.Run(t, "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=dora -keyout dora.key -out dora.csr")
	asked := "--request dora.csr --fingerprint " + strings.Fields(c.Run(t, "openssl pkey -in dora.key -pubout -outform der | sha256sum"))[0]
	c.Terminal(t).Background(t, "conclave ceremony appoint "+asked+" --identity "+secret(c, "alice.custodian"))
	await(b, "dora becomes an administrator until", asked[len(asked)-4:], "alice signed")
	follow("bob", "--request FILE", asked)

	// The words on the page are those on a custodian's terminal. She has not answered yet whether they are right.
	carol := c.Terminal(t).Background(t, "conclave ceremony change-custodians --threshold 3 --reason stricter --identity "+secret(c, "carol.custodian"))
	await(b, "Change the custodians", "Afterwards: 3 of alice, bob, carol", "one lost identity file", "carol: consent", "Words to compare")
	var words []string
	b.Eval(`[...document.querySelector(".words").children].map((word) => word.textContent)`, &words)
	rig.Eventually(t, "the same words", func() error {
		if len(words) != 16 || !strings.Contains(strings.Join(strings.Fields(carol.Output()), " "), strings.Join(words, " ")) {
			return fmt.Errorf("the page has %q, and she sees: %s", words, carol.Output())
		}
		return nil
	})
	look(b, "ceremony-change")
}

func factors(t *testing.T, c *rig.Cluster) {
	token := strings.TrimSpace(c.Run(t, "conclave token create --role administrator --name admin --ttl 1h --out admin.token >/dev/null; cat admin.token"))
	b := administrator(t, c, c.Nodes[0])
	b.SecurityKey()
	b.Click("administrator/admin")
	b.Fill("Name of the key", "blue")
	b.Click("Add the security key")
	b.Await("Security key blue for localhost")
	c.Refuses(t, "conclave grant demo mac web") // he has a second factor now
	b.Click("Use my security key")
	b.Await("It counts until")
	c.Run(t, "conclave grant demo mac web")

	b.Click("Add an app")
	var seed string
	b.Eval(`document.getElementById("secret").textContent`, &seed)
	look(b, "you")
	code, err := totp.GenerateCode(seed, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	b.Fill("Code from your app", code)
	b.Click("Confirm the app")
	b.Await("An app with codes")
	b.Click("Log out")

	c.Run(t, "conclave seal --reason night --yes")
	b.Open(address(c.Nodes[2]) + "ceremonies")
	b.Fill("Token", token)
	b.Click("Log in with the token")
	b.Await("You are logging in as administrator/admin")
	look(b, "factor")
	b.Click("Use my security key")
	b.Await("Ceremony room")
}

// nodes: the first page needs no quorum, and says when it is old.
func nodes(t *testing.T, c *rig.Cluster) {
	local := locally(t, c, "conclave console --addr "+c.Nodes[0].API)
	for _, n := range c.Nodes[1:] {
		n.Signal(t, syscall.SIGSTOP)
		defer n.Signal(t, syscall.SIGCONT)
	}
	await(local, "unreachable", "There is no leader")
	look(local, "cluster-down")
	locally(t, c, "conclave console --addr "+c.Nodes[0].API).Await("unreachable")
	c.Nodes[0].Signal(t, syscall.SIGSTOP)
	defer c.Nodes[0].Signal(t, syscall.SIGCONT)
	local.Await("The node does not answer")
	local.Click("Pause updates")
	local.Await("Updates are paused")
}
