package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestTheGuidePassesThePCIReport cannot wait 90 days. It sees that the destruction holds back, and then forces it.
func TestTheGuidePassesThePCIReport(t *testing.T) {
	t.Parallel()
	receiver, c := newRsyslog(t), unplanned(t)
	receiver.settings = strings.Replace(receiver.settings, "watched", "pci", 1)
	n := c.plan(t, "ceremony", func(*nodeConfig) {})
	if err := os.WriteFile(n.config(), append(read(t, n.config()), receiver.settings...), 0o600); err != nil {
		t.Fatal(err)
	}
	c.found(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	p := &troupe{T: t, devCluster: &devCluster{cluster: c.cluster}, dir: t.TempDir()}
	p.words = map[string]string{"alice.identity": c.custodian("alice")}
	p.write("message", "4111 1111 1111 1111")
	admin, b := p.who(""), manualtest.Open(t, "manage-keys.md#key-life")
	firstVersionIs := func(want string) error {
		if is := admin.field(t, "versions.0.state", "key", "show", "cards/pan"); is != want {
			return fmt.Errorf("version 1 is %s, want %s", is, want)
		}
		return nil
	}

	code := authenticator(t, admin.revealing().field(t, "secret", b.Args("factor enrol")...))
	admin.input(code).ok(t, b.Args("factor verify")...)
	p.sees(b, "key dependants", `billing`)
	p.sees(b, "key sign-off", `would be signed off`, `billing`)
	admin.ok(t, "bulk", "retire", "--prefix", "cards/", "--finished", "--reason", "too early", "--yes")
	if err := firstVersionIs("active"); err != nil {
		t.Fatal(err)
	}
	p.sees(b, "bulk retire", `version 1 deactivated`)
	p.sees(b, "bulk retire", `protects it as in use until`)
	if err := firstVersionIs("deactivated"); err != nil {
		t.Fatal(err)
	}
	admin.ok(t, "key", "destroy", "cards/pan", "--version", "1", "--reason", "re-encrypted", "--override-in-use")
	p.who("billing").ok(t, "decrypt", "cards/pan", "message.enc", "--out", "message.dec")
	p.sees(b, "key history", `rotate`, `sign-off`, `deactivate`, `destroy`)
	p.sees(b, "report compliance", `^3\.7\.4 +checked part met`, `^7\.2\.4 +checked part met`)

	var signed struct {
		Report struct {
			Controls []struct {
				ID       string
				Findings []struct {
					Check, Verdict string
					Problems, Gaps []string
				}
			}
		}
	}
	if err := json.Unmarshal(read(t, filepath.Join(p.dir, "pci.json")), &signed); err != nil || len(signed.Report.Controls) == 0 {
		t.Fatalf("the report has no controls: %v", err)
	}
	for _, control := range signed.Report.Controls {
		for _, f := range control.Findings {
			if (f.Verdict == "met") == (f.Check == "node-hardware") {
				t.Errorf("%s: %+v", control.ID, f)
			}
		}
	}
}
