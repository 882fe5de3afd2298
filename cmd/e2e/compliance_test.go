package e2e_test

import (
	"encoding/json"
	"fmt"
	"html"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// advice is what a report prints about one check.
type advice struct {
	Verdict          string
	Commands, Remedy []string
}

// TestCompliance plays the page, and then runs every command that a report can print.
func TestCompliance(t *testing.T) {
	t.Parallel()
	p := newTroupe(t, dev(t))
	admin := p.who("")
	admin.ok(p, "key", "create", "cards/pan", "--algorithm", "aes-256-gcm", "--exportable")
	admin.ok(p, "key", "create", "wallets/hot", "--algorithm", "ecdsa-secp256k1")
	p.write("old.key", strings.Repeat("0123456789abcdef", 2))
	admin.ok(p, "key", "import", "cards/old", "--algorithm", "aes-256-gcm", "--plain-file", "old.key")
	_, ours, _ := strings.Cut(manualtest.Markdown(t, "reports.md#compliance"), "```yaml\n")
	ours, _, _ = strings.Cut(ours, "```")
	p.write("ours.yaml", ours)

	b := manualtest.Open(t, "reports.md#compliance")
	p.sees(b, "report compliance", `^3\.7\.4 +not met`, `^3\.7\.1 +not met`, `^10\.3\.2 +could not be checked`, `^3\.7\.8 +outside the software`, ` 0 checked part met, 0 met,`)
	p.sees(b, "report verify", `^maker +auditor/audrey$`, `maker's word`, `development`)
	p.sees(b, "report verify pci.json", `lead to the checkpoint\.`, `was not revoked`)
	p.sees(b, "report checks", `^key-period `)
	p.sees(b, "report profile", `^name: iso-27001`)
	p.sees(b, "report compliance", `^4\.1 +not met`)

	audrey := p.who("audrey")
	offline := admin.with("CONCLAVE_ADDR", "").with("CONCLAVE_CERT", "").with("CONCLAVE_KEY", "")
	if err := offline.ok(p, "report", "verify", "ours.html").has("not one that is built"); err != nil {
		t.Error(err)
	}
	page := string(read(t, filepath.Join(p.dir, "pci.html")))
	for _, words := range []string{"cards/old version 1 was imported", "cards/pan version 1 was made exportable", "<tr><td>soft token; ", "This is a development cluster"} {
		if !strings.Contains(page, words) || strings.Contains(page, "wallets/hot") {
			t.Errorf("the page lacks %q, or has a key outside its prefix", words)
		}
	}
	p.write("forged.html", strings.Replace(page, ">not met<", ">met<", 1))
	offline.refuses(p, 1, "was changed", "report", "verify", "forged.html")
	audrey.refuses(p, 2, "exists already", "report", "compliance", "--profile", "ccss", "--out", "pci")
	audrey.refuses(p, 2, "neither a built-in profile", "report", "compliance", "--profile", "sox")
	audrey.with("CONCLAVE_TOKEN", "cvt_x").refuses(p, 2, "with a token", "report", "compliance", "--profile", "ccss")

	var listed struct{ Items []advice }
	offline.document(p, &listed, "report", "checks")
	all := slices.Concat(findings(p, read(t, filepath.Join(p.dir, "pci.json"))), listed.Items)
	for _, profile := range []string{"nist-800-57", "iso-27001", "ccss"} {
		p.write("printed.json", audrey.ok(p, "report", "compliance", "--profile", profile, "-o", "json").out)
		all = append(all, findings(p, read(t, filepath.Join(p.dir, "printed.json")))...)
	}
	offline.ok(p, "report", "verify", "printed.json")

	ran := p.follow(all)
	p.words["FILE"], p.words["log.jsonl"] = "pci.html", "later.jsonl"
	for _, m := range regexp.MustCompile(`class="command">([^<]+)`).FindAllStringSubmatch(page, -1) {
		if command := html.UnescapeString(m[1]); !ran[command] {
			p.give(audrey, command) // how to verify the report
		}
	}
}

func findings(p *troupe, file []byte) (all []advice) {
	var signed struct {
		Report struct{ Controls []struct{ Findings []advice } }
	}
	if err := json.Unmarshal(file, &signed); err != nil {
		p.Fatal(err)
	}
	for _, c := range signed.Report.Controls {
		all = append(all, c.Findings...)
	}
	if len(all) == 0 || slices.ContainsFunc(all, func(a advice) bool { return a.Verdict == "met" }) {
		p.Errorf("the findings of a development cluster: %v", all)
	}
	return all
}

// give runs a printed command, which must succeed.
func (p *troupe) give(c caller, command string) {
	p.Helper()
	_, _, args := p.cue(command)
	c.ok(p, args...)
}

// follow runs the commands for evidence as the auditor, and each remedy as the administrator, on a key, a grant or a name of its own.
func (p *troupe) follow(all []advice) map[string]bool {
	admin, ran := p.who(""), map[string]bool{}
	example := strings.NewReplacer("{max}", "2y", "{mode}", "durable", "{operation}", "destroy", "{quorum}", "1")
	var remedies []string
	for _, a := range all {
		for _, command := range a.Commands {
			if !ran[command] {
				ran[command] = true
				p.give(p.who("audrey"), command)
			}
		}
		if remedy := example.Replace(strings.Join(a.Remedy, "\n")); remedy != "" && !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	if i := slices.Index(remedies, "conclave request require grant 1"); i >= 0 { // after it nobody gets a right without a custodian
		remedies = append(remedies[:i:i], append(remedies[i+1:], remedies[i])...)
	}
	for i, remedy := range remedies {
		name := fmt.Sprint("case", i)
		p.words["KEY"], p.words["CLASS"], p.words["NAME"] = name, name, name
		switch {
		case strings.Contains(remedy, " KEY"):
			admin.ok(p, "key", "create", name, "--algorithm", "aes-256-gcm", "--exportable")
		case strings.Contains(remedy, " NAME"):
			admin.ok(p, "client-cert", "issue", "--role", "administrator", "--name", name)
		case strings.Contains(remedy, " GRANT"):
			admin.ok(p, "grant", "auditor/audrey", "verify", name)
			p.words["GRANT"] = admin.field(p, "items.0.id", "grant", "list", "--path", name)
		}
		var code []byte
		for command := range strings.SplitSeq(remedy, "\n") {
			if ran[command] = true; command == "conclave factor enrol" {
				code = authenticator(p.T, admin.revealing().field(p, "secret", "factor", "enrol"))
				continue
			}
			p.give(admin.input(code), command)
		}
	}
	return ran
}
