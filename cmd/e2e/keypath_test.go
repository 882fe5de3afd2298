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

// TestTheGuidePassesThePCIReport cannot wait 120 days, so it only checks the date. TestAFolderRetiresWithOneDecision sees it come.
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
	p.words["TIME"] = time.Now().Format(time.RFC3339Nano)
	p.sees(b, "bulk sign-off", `^destroys +1 version of 1 key$`, `in one request`)
	p.sees(b, "request wait", `^state +executed`, `^destroys +1 version of 1 key$`)
	destroyAt, err := time.Parse(time.RFC3339, admin.field(t, "versions.0.fate.destroy_at", "key", "show", "cards/pan"))
	if days := time.Until(destroyAt).Hours() / 24; err != nil || days < 119 || days > 120 {
		t.Errorf("version 1 is destroyed at %s (%v), want in 120 days", destroyAt, err)
	}
	p.sees(b, "bulk sign-off", `cancelled the retirement of 1 version`)
	admin.ok(t, "bulk", "retire", "--prefix", "cards/", "--finished", "--reason", "too early", "--yes")
	if err := firstVersionIs("active"); err != nil {
		t.Fatal(err)
	}
	p.sees(b, "bulk retire", `version 1 deactivated`)
	if err := firstVersionIs("deactivated"); err != nil {
		t.Fatal(err)
	}
	p.who("billing").ok(t, "decrypt", "cards/pan", "message.enc", "--out", "message.dec")
	p.sees(b, "key history", `rotate`, `sign-off`, `withdraw-sign-off`, `deactivate`)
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
