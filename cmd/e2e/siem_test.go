package e2e_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// ocsfEvent is what the tests read of one.
type ocsfEvent struct {
	TypeUID  int `json:"type_uid"`
	Message  string
	Metadata struct {
		UID  string
		Code string `json:"event_code"`
	}
	Finding  struct{ UID, Title string } `json:"finding_info"`
	Unmapped struct {
		Leaf  *int
		Class string
	}
}

// collector is an HTTPS server: a SIEM that demands a token and a certificate, and a chat with a secret URL.
type collector struct {
	dir      string
	settings string // of a node that sends to it, from the manual
	down     atomic.Bool
	chat     harness.Buffer

	mu     sync.Mutex
	events []ocsfEvent // with repeats
}

func newCollector(t *testing.T) *collector {
	r := &collector{dir: t.TempDir()}
	key, template := vaulttest.NewKey(t), &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body)
		var events []ocsfEvent
		var message struct{ Text string }
		switch shown := q.TLS.PeerCertificates; {
		case q.URL.Path == "/secret-room" && json.Unmarshal(body, &message) == nil:
			fmt.Fprintln(&r.chat, message.Text)
		case q.Header.Get("Authorization") != "Bearer secret-token" || len(shown) == 0 || !bytes.Equal(shown[0].Raw, cert):
			w.WriteHeader(http.StatusUnauthorized)
		case r.down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case json.Unmarshal(body, &events) != nil:
			t.Errorf("no array of events: %s", body)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, events...)
	}))
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	armored := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	ca := armored("CERTIFICATE", server.Certificate().Raw)
	for name, content := range map[string][]byte{
		"siem-ca.crt": ca, "chat-ca.crt": ca, "node.crt": armored("CERTIFICATE", cert), "node.key": armored("PRIVATE KEY", private),
		"siem.token": []byte("secret-token\n"), "chat.url": []byte(server.URL + "/secret-room\n"),
	} {
		if err := os.WriteFile(filepath.Join(r.dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	yaml := func(page string) string {
		return regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(manualtest.Markdown(t, page))[1]
	}
	r.settings = strings.NewReplacer("/etc/conclave", r.dir, "/var/log/conclave", r.dir, "https://siem.example.com", server.URL).
		Replace(yaml("monitoring.md#alerts") + strings.TrimPrefix(yaml("siem.md#ocsf"), "webhooks:\n"))
	return r
}

// cluster has so many nodes, of which the first sends to the collector.
func (r *collector) cluster(t *testing.T, nodes int) *ownCluster {
	c := unplanned(t)
	for range nodes {
		c.plan(t, "ceremony", func(*nodeConfig) {})
	}
	if err := os.WriteFile(c.nodes[0].config(), append(read(t, c.nodes[0].config()), r.settings...), 0o600); err != nil {
		t.Fatal(err)
	}
	c.found(t)
	c.joinRest(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	return c
}

// those are the events that fit, without repeats.
func (r *collector) those(fit func(ocsfEvent) bool) (all []ocsfEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if fit(e) && !slices.ContainsFunc(all, func(o ocsfEvent) bool { return o.Metadata.UID == e.Metadata.UID }) {
			all = append(all, e)
		}
	}
	return all
}

func (r *collector) gets(t *testing.T, what string, fit func(ocsfEvent) bool) (all []ocsfEvent) {
	t.Helper()
	eventually(t, time.Minute, what, func() error {
		if all = r.those(fit); len(all) == 0 {
			return errors.New("it has not come")
		}
		return nil
	})
	return all
}

// TestSIEM takes the webhook away and kills the node. In the end the webhook and the file each have all events.
func TestSIEM(t *testing.T) {
	t.Parallel()
	r := newCollector(t)
	c := r.cluster(t, 1)
	n := c.nodes[0]
	sign := func(key string) []string { return []string{"sign", key, "--in", file(t, []byte(key))} }
	c.admin.ok(t, manualtest.Says(t, "siem.md#ocsf", "class create")...)
	for _, class := range []string{"standard", "watched"} {
		c.admin.ok(t, "key", "create", class, "--algorithm", "ed25519", "--class", class)
		c.admin.ok(t, sign(class)...)
	}
	if uses := r.those(func(e ocsfEvent) bool { return e.Metadata.Code == "key.sign" }); len(uses) != 1 || uses[0].Unmapped.Class != "watched" || uses[0].TypeUID != 600399 {
		t.Errorf("when the signatures have left, the receiver has %+v", uses)
	}

	r.down.Store(true)
	c.admin.ok(t, sign("standard")...)
	if o := c.admin.run(t, append(sign("watched"), "--timeout", "2s")...); o.code == 0 {
		t.Errorf("signed without a receiver: %s", o)
	}
	const reason = `"},{"type_uid":1,"é\`
	c.admin.ok(t, "key", "suspend", "standard", "--reason", reason)
	for _, command := range [][]string{manualtest.Says(t, "siem.md#ocsf", "status"), manualtest.Says(t, "siem.md#ocsf", "doctor")} {
		eventually(t, time.Minute, command[0]+" warns", func() error {
			o := c.admin.run(t, command...)
			if !regexp.MustCompile(`(?s)webhook\s+receiver\s+siem.*answered\s+503`).MatchString(o.out + o.errors) {
				return errors.New(o.String())
			}
			return nil
		})
	}
	size := c.admin.field(t, "log_size", "status")
	c.servers[n.id].Kill()
	r.down.Store(false)
	c.start(t, n)
	c.back(t)
	if got := r.gets(t, "the suspension, from a sealed node", func(e ocsfEvent) bool { return e.Metadata.Code == "key.suspend" })[0]; got.Message != reason || got.TypeUID != 600303 {
		t.Errorf("it came as %+v", got)
	}
	eventually(t, time.Minute, "both have all events", func() error {
		lines := string(read(t, filepath.Join(r.dir, "m1-shipper.log")))
		for leaf := 0; fmt.Sprint(leaf) != size; leaf++ {
			if len(r.those(func(e ocsfEvent) bool { return e.Unmapped.Leaf != nil && *e.Unmapped.Leaf == leaf })) != 1 || !strings.Contains(lines, fmt.Sprintf(`"leaf":%d,`, leaf)) {
				return fmt.Errorf("leaf %d is missing", leaf)
			}
		}
		if !strings.Contains(lines, `"class":"standard"`) {
			return errors.New("the file has no use")
		}
		return nil
	})
	c.stop(t, n)
	if said := c.servers[n.id].Output(); said == "" || strings.Contains(said, "secret-") {
		t.Errorf("the node's log is empty, or a secret is in it: %s", said)
	}
}

// TestAlerts raises some on two nodes, and follows them into the command, the SIEM, the chat and the metrics. Then the cluster is sealed and loses its quorum.
func TestAlerts(t *testing.T) {
	t.Parallel()
	r := newCollector(t)
	c := r.cluster(t, 2)
	admin := c.admin.at(c.nodes[0].api)
	admin.dir = t.TempDir()
	shows := func(who caller, want string) {
		t.Helper()
		eventually(t, time.Minute, "alerts: "+want, func() error {
			o := who.run(t, manualtest.Says(t, "monitoring.md#alerts", "alerts -o")...)
			var doc struct{ Alerts []struct{ Name, Node string } }
			if err := json.Unmarshal([]byte(o.out), &doc); err != nil {
				return errors.New(o.String())
			}
			// Notices are listed apart, and leave the exit code alone.
			raised := len(doc.Alerts) > 0
			doc.Alerts = slices.DeleteFunc(doc.Alerts, func(a struct{ Name, Node string }) bool { return a.Name == "disk-full" }) // of the machine that tests
			if fmt.Sprint(doc.Alerts) != want || (o.code == 11) != raised || o.code != 0 && o.code != 11 {
				return errors.New(o.String())
			}
			return nil
		})
	}
	shows(admin, "[]")
	admin.bash(t, `conclave client-cert issue --role user --name olga --out olga/
		conclave group add officers olga
		conclave request require deactivate 1 officers
		conclave key create secret-name --algorithm ed25519 --deactivate-at `+time.Now().Add(48*time.Hour).Format(time.RFC3339)+`
		conclave sign secret-name --in olga/olga.crt >/dev/null # an unused key would end without a warning
		curl -sk --noproxy '*' 'https://`+c.nodes[1].api+`/api/v1/keys/k[1-50]' >/dev/null`)
	olga := admin.with("CONCLAVE_CERT", filepath.Join(admin.dir, "olga/olga.crt")).with("CONCLAVE_KEY", filepath.Join(admin.dir, "olga/olga.key"))
	var opened struct{ Request string }
	admin.exits(t, 5, "key", "deactivate", "secret-name", "--reason", "old", "--yes", "-o", "json").decode(t, &opened)
	shows(admin, "[{approvals-waiting } {keys-ending } {refusals-repeated m2}]")
	shows(olga, "[]")
	if err := errors.Join(admin.exits(t, 11, manualtest.Says(t, "monitoring.md#alerts", "alerts")...).has("next: conclave request list"),
		admin.ok(t, "status").has("refusals-repeated; see: conclave alerts")); err != nil {
		t.Error(err)
	}
	r.gets(t, "the request", func(e ocsfEvent) bool { return e.Finding.Title == "approvals-waiting" })
	admin.bash(t, `curl -sS --noproxy '*' --cacert $CONCLAVE_CACERT --cert $CONCLAVE_CERT --key $CONCLAVE_KEY https://$CONCLAVE_ADDR/metrics >metrics
		grep -q 'conclave_alert{name="approvals-waiting",severity="warning"} 1' metrics
		grep -q 'conclave_alert{name="node-alone",severity="critical"} 0' metrics`)

	admin.ok(t, "request", "reject", opened.Request, "--reason", "not yet")
	admin.ok(t, "seal", "--yes")
	c.stop(t, c.nodes[1])
	shows(admin, "[{no-node-serves } {node-alone m1} {keys-ending } {node-gone }]")
	if o := olga.exits(t, 11, manualtest.Says(t, "monitoring.md#alerts", "alerts --critical")...); o.has("node-alone, node m1") != nil ||
		o.has("node-gone") == nil {
		t.Errorf("the critical ones are: %s", o)
	}
	r.gets(t, "the lonely node", func(e ocsfEvent) bool { return e.Finding.Title == "node-alone" })
	waited := r.those(func(e ocsfEvent) bool { return e.Finding.Title == "approvals-waiting" })
	if len(waited) != 2 || waited[0].TypeUID != 200401 || waited[1].TypeUID != 200403 || waited[0].Finding.UID != waited[1].Finding.UID {
		t.Errorf("raised and cleared: %+v", waited)
	}
	eventually(t, time.Minute, "the chat", func() error {
		said := r.chat.String()
		for _, once := range []string{"WARNING: approvals-waiting", "CLEARED: approvals-waiting", "WARNING: keys-ending", "CRITICAL: node-alone"} {
			if strings.Count(said, once) != 1 || strings.Contains(said, "secret-name") {
				return fmt.Errorf("%s: %s", once, said)
			}
		}
		return nil
	})
	c.stop(t, c.nodes[0])
}
