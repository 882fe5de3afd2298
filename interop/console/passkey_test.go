package console_test

import (
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/interop/browser"
	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// office is a cluster with a provider, a chat, and a console at one address.
type office struct {
	*testing.T
	c        *rig.Cluster
	origin   string
	provider string // the file of its certificate

	mu   sync.Mutex
	chat strings.Builder
}

func (o *office) save(name string, der []byte) string {
	file := filepath.Join(o.c.Dir, name)
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		o.Fatal(err)
	}
	return file
}

func origin(n rig.Node) string { return strings.TrimSuffix(address(n), "/console/") }

func newOffice(t *testing.T) *office {
	o, p := &office{T: t, c: rig.Start(t)}, oidctest.Start(t)
	o.origin, o.provider = origin(o.c.Nodes[0]), o.save("provider.crt", p.Certificate().Raw)
	chat := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		o.mu.Lock()
		defer o.mu.Unlock()
		_, _ = io.Copy(&o.chat, r.Body) // the test waits for what is missing
	}))
	t.Cleanup(chat.Close)
	o.c.Run(t, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=localhost \
		-addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE -out vault.crt -keyout vault.key`)
	chatCA := o.save("chat.crt", chat.Certificate().Raw)
	settings := fmt.Sprintf("webhooks: [{name: chat, format: chat, url: %q, ca: %q}]\n", chat.URL, chatCA) +
		fmt.Sprintf("host_certificates: [{host: localhost, cert: %s/vault.crt, key: %[1]s/vault.key}]\n", o.c.Dir)
	o.c.Configure(t, func(rig.Node) string { return settings }, o.c.Nodes[:2]...)
	o.c.Run(t, "conclave provider add sso --issuer "+p.URL+` --ca provider.crt --audience conclave --scope email --identity-claim email
		conclave client-cert issue --role user --name olga`)
	return o
}

// arrive opens a page in a new browser with a virtual authenticator, and logs in through the provider. Like a phone, the
// browser does not trust the cluster's CA.
func (o *office) arrive(page string) *browser.Browser {
	b := browser.Start(o.T, browser.Options{ServerCerts: []string{o.provider, filepath.Join(o.c.Dir, "vault.crt")}})
	b.SecurityKey()
	b.Open(page)
	b.Click("Log in with sso")
	b.Fill("Username:", "kim")
	b.Fill("Password:", "secret")
	b.Click("Login")
	return b
}

func (o *office) find(pattern, text string) string {
	o.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		o.Fatalf("%s is not in:\n%s", pattern, text)
	}
	return found[1]
}

// enrol adds a passkey, which a custodian approves with a command in which ID stands for the request.
func (o *office) enrol(device, approve string) *browser.Browser {
	b := o.arrive(o.origin + "/console/you")
	b.Click("Your passkeys for approvals")
	b.Fill("Name of the passkey", device)
	b.Click("Create a passkey")
	b.Await("Withdraw")
	look(b, "request-add-passkey")
	id := o.find(`passkey (\w{20}) approve as sso/kim`, b.Text())
	o.c.Run(o.T, strings.Replace(strings.TrimSpace(approve), "ID", o.find(`id=(\w+)`, b.URL()), 1)+" --yes")
	b.Await("until you execute it")
	b.Click("Execute")
	b.Await("executed")
	b.Open(o.origin + "/console/passkeys")
	await(b, device+" approves for finance", id)
	return b
}

// destruction opens a request, and returns its id and the page to which the chat links.
func (o *office) destruction(key string) (id, page string) {
	o.c.Run(o.T, "conclave key create "+key+" --algorithm aes-256-gcm; conclave key deactivate "+key+" --reason old --yes")
	id = o.find(`request (\w{20})`, o.c.Run(o.T, "conclave key destroy "+key+" 2>&1 || true"))
	page = o.origin + "/console/request?id=" + id
	rig.Eventually(o.T, "the chat's link", func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		if !strings.Contains(o.chat.String(), "Next: "+page) {
			return fmt.Errorf("the chat has: %s", &o.chat)
		}
		return nil
	})
	return id, page
}

// Scripts that record the form which a page sends, and that send it again for the request whose page is open.
const (
	keepAnswer = `{
		const submit = HTMLFormElement.prototype.submit;
		HTMLFormElement.prototype.submit = function () { sessionStorage.answer = JSON.stringify([...new FormData(this)]); submit.call(this); };
	}`
	repeatAnswer = `{
		const form = Object.assign(document.createElement("form"), { method: "post", action: "/console/request/passkey" });
		for (let [name, value] of JSON.parse(sessionStorage.answer)) {
			if (name === "id") value = new URLSearchParams(location.search).get("id");
			form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
		}
		document.body.appendChild(form).submit();
	}`
)

func TestPasskeys(t *testing.T) {
	o := newOffice(t)
	c := o.c
	manual := c.Page(t, "approvals.md#passkeys", "https://vault.example.com", o.origin, "alice.identity", secret(c, "alice.custodian"))
	manual.Next("passkey address")
	approve := manual.Take("")
	phone, laptop := o.enrol("phone", approve), o.enrol("laptop", approve)
	look(phone, "passkeys")
	manual.Next("--passkeys 1")
	classesAndWalletsOptIn(t, c)
	id, page := o.destruction("old/ledger")
	_, otherPage := o.destruction("old/cookies")

	phone.Open(strings.Replace(page, o.origin, origin(c.Nodes[1]), 1))
	phone.Await("Your passkey works only at " + o.origin)

	phone.Open(page)
	phone.Await("Approve with my passkey")
	approvesOnAPhone(t, phone)
	look(phone, "request-passkey")
	phone.Eval(`{ const get = navigator.credentials.get.bind(navigator.credentials);
		navigator.credentials.get = ({ publicKey }) => get({ publicKey: { ...publicKey, userVerification: "discouraged" } }); }`, nil)
	phone.Click("Approve with my passkey")
	phone.Await("did not verify its user")

	phone.Open(page)
	phone.Eval(keepAnswer, nil)
	phone.Click("Approve with my passkey")
	rig.Eventually(t, "kim's approval", func() error {
		_, err := c.Try(`conclave request show ` + id + ` -o json | jq -e '.quorums[0].have == ["sso/kim@example.com"]'`)
		return err
	})
	for again, refusal := range map[string]string{page: "have already approved", otherPage: "it was made for another request"} {
		phone.Open(again)
		phone.Eval(repeatAnswer, nil)
		phone.Await(refusal)
	}

	laptop.Open(page)
	laptop.Await("olga")
	lacks(t, laptop, "Approve with my passkey") // she counts once
	c.Refuses(t, "conclave key destroy old/ledger")
	c.Run(t, "conclave request approve "+id+" --yes --cert olga.crt --key olga.key; conclave key destroy old/ledger")
	for _, n := range c.Nodes {
		c.Run(t, "conclave key show old/ledger --addr "+n.API+" --field state | grep destroy-scheduled")
	}
	o.verifyFromTheLog(id)

	o.destruction("old/queue")
	laptop.Click("Approvals")
	laptop.Click("Review 2 requests in turn")
	laptop.Click("Reject")
	await(laptop, "You rejected: Destroy all versions of key old/cookies", "This is the last request")
	laptop.Click("Approve with my passkey")
	await(laptop, "You approved: Destroy all versions of key old/queue", "Nothing waits for your approval")

	phone.Open(o.origin + "/console/passkeys")
	phone.Click("Revoke laptop")
	rig.Eventually(t, "the revocation", func() error {
		_, err := c.Try(`conclave passkey list -o json | jq -e '[.items[].name] == ["phone"]'`)
		return err
	})
	if listed := manual.Next("passkey revoke"); !strings.Contains(listed, "sso/kim@example.com") {
		t.Errorf("the list:\n%s", listed)
	}
	phone.Open(o.origin + "/console/passkeys")
	phone.Await("You have none")
}

func classesAndWalletsOptIn(t *testing.T, c *rig.Cluster) {
	const rules = `{period: 24h, approvers: {group: finance, count: 2, passkeys: 1}, chains: [{chain_id: 1,
		fees: {per_transaction: "1", per_period: "1"}, limits: [{asset: ETH, to: any, per_period: "1"}]}]}`
	c.Run(t, `conclave class create root --from standard --approval use:2:finance:passkeys=1
		conclave class show root -o yaml >root.yaml; conclave class update root --file root.yaml
		conclave request rules -o json | jq -e '.items[] | select(.class == "root") | .passkeys == 1'
		echo '`+strings.Join(strings.Fields(rules), " ")+`' >rules.yaml; conclave wallet create hot --chain ethereum --rules rules.yaml
		conclave wallet rules hot | grep 'passkeys: 1'`)
}

// verifyFromTheLog checks a passkey's approval as an auditor does, with nothing but the events.
func (o *office) verifyFromTheLog(id string) {
	events := o.c.Run(o.T, "conclave log list --subject request/"+id+" -o json")
	value := func(pattern string) []byte {
		b, err := hex.DecodeString(o.find(pattern+`=(\w+)`, events))
		if err != nil {
			o.Fatal(err)
		}
		return b
	}
	a := warrant.Assertion{
		Key: value(`passkey=\w+ key`), Signature: value(`passkey=\w+ key=\w+ signature`),
		AuthenticatorData: value("authenticator_data"), ClientData: value("client_data"),
	}
	if err := a.Check(o.origin, warrant.Challenge([32]byte(value(" hash")), true)); err != nil {
		o.Errorf("the log's assertion: %v", err)
	}
}
