package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/tang/tangkey"
	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/solana"
	"github.com/conclave-vault/conclave/vault/wallet/tron"
)

// TestTheReferenceIsCurrent compares the generated part of each page with the code. `make generate` rewrites it.
func TestTheReferenceIsCurrent(t *testing.T) {
	for name, generate := range map[string]func(*page){
		"README": contents, "reference/commands": commandPage, "reference/settings": settingPage, "reference/action-names": actionPage,
		"reference/alert-conditions": alertPage, "reference/metrics": metricPage, "reference/exit-codes": exitPage,
		"reference/size-limits": limitPage, "reference/api": apiPage,
	} {
		t.Run(name, func(t *testing.T) {
			p, file := &page{t: t}, "../../docs/"+name+".md"
			have := p.read(file)
			introduction, _, marked := strings.Cut(have, manualtest.Generated)
			if !marked {
				t.Fatalf("%s lacks the line %s", file, manualtest.Generated)
			}
			generate(p)
			if want := introduction + manualtest.Generated + "\n" + p.text; os.Getenv("CONCLAVE_GENERATE") != "" {
				if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if have != want {
				t.Errorf("docs/%s.md is out of date; run make generate", name)
			}
		})
	}
}

// page collects the generated Markdown of one page.
type page struct {
	t    *testing.T
	text string
}

func (p *page) read(file string) string {
	p.t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

func (p *page) heading(title string) { p.text += "\n## " + title + "\n" }

func (p *page) table(columns ...string) {
	p.text += "\n"
	p.row(columns...)
	p.text += strings.Repeat("|---", len(columns)) + "|\n"
}

func (p *page) row(cells ...string) {
	for _, cell := range cells {
		p.text += "| " + strings.ReplaceAll(cell, "|", "/") + " "
	}
	p.text += "|\n"
}

func code(text string) string { return "`" + text + "`" }

func contents(p *page) {
	section := ""
	for _, topic := range manual.Pages() {
		if topic.Section != section {
			section = topic.Section
			p.heading(section)
			p.text += "\n"
		}
		p.text += fmt.Sprintf("* [%s](%s)\n", topic.Title, topic.Path)
		for _, part := range topic.Parts {
			p.text += fmt.Sprintf("  * [%s](%s#%s)\n", part.Title, part.Path, manual.Anchor(part.Title))
		}
	}
}

func actionPage(p *page) {
	p.table("action", "what it does", "who may", "notes")
	for d := range fsm.Deeds() {
		var notes []string
		if d.Has(fsm.Restricts) {
			notes = append(notes, "restriction")
		}
		if d.Has(fsm.NeedsMaster) {
			notes = append(notes, "unsealed")
		}
		if d.Approval != "" {
			notes = append(notes, "approval "+code(d.Approval))
		}
		p.row(code(string(d.Action)), d.Does, d.Who.String(), strings.Join(notes, ", "))
	}
}

// alertPage keeps the column "raised when", which is written in the page because it links to other pages.
func alertPage(p *page) {
	_, tables, _ := strings.Cut(p.read("../../docs/reference/alert-conditions.md"), manualtest.Generated)
	for _, severity := range []string{alert.Critical, alert.Warning, alert.Notice} {
		p.heading("Severity: " + severity)
		p.table("name", "raised when", "why it matters", "next step")
		for _, r := range alert.Rules {
			if r.Severity == severity {
				_, row, _ := strings.Cut(tables, "\n| "+code(r.Name)+" | ")
				when, _, _ := strings.Cut(row, " | ")
				p.row(code(r.Name), when, r.Why, code(r.Next))
			}
		}
	}
	p.heading("Events of misuse")
	p.table("name", "severity", "what happened", "why it matters")
	for _, r := range alert.EventRules {
		p.row(code(string(r.Kind)), r.Severity(), r.What, r.Why)
	}
}

func exitPage(p *page) {
	p.table("kind", "meaning", "exit code", "HTTP status", "gRPC code")
	for _, k := range kind.All() {
		p.row(code(string(k)), k.Meaning(), strconv.Itoa(k.Exit()), strconv.Itoa(k.HTTP()), k.Code().String())
	}
}

func limitPage(p *page) {
	count := func(n int) string {
		digits := strconv.Itoa(n)
		for i := len(digits) - 3; i > 0; i -= 3 {
			digits = digits[:i] + "," + digits[i:]
		}
		return digits
	}
	size := func(n int) string { return count(n) + " bytes" }
	period := func(d time.Duration) string {
		if hours := int(d.Hours()); hours <= 24 {
			return count(hours) + " hours"
		}
		return count(int(d.Hours())/24) + " days"
	}
	section := func(title string, pairs ...string) {
		p.heading(title)
		p.table("what", "at most")
		for i := 0; i < len(pairs); i += 2 {
			p.row(pairs[i], pairs[i+1])
		}
	}
	section("Using keys",
		"message or plaintext in one call", size(hsm.MaxMessage), "associated data", size(hsm.MaxAAD),
		"items in one batch, or one message of a stream", count(vaultpb.MaxItems),
		"items in one page of a list", count(control.MaxPage), "values in one filter of a list", count(control.MaxFilter))
	section("AWS's APIs and Tang",
		"request to the AWS KMS API or an external key store", size(aws.MaxBody), "point in a Tang request", size(tangkey.MaxJWK))
	section("Keys and classes",
		"keys that are not destroyed", count(fsm.MaxKeys), "names of destroyed keys, which are never reused", count(fsm.MaxTombstones),
		"versions of one key", count(fsm.MaxVersions), "key name", size(fsm.MaxKeyName), "labels of one key", count(fsm.MaxLabels),
		"label name", size(fsm.MaxLabel), "label value", size(fsm.MaxValue), "description", size(fsm.MaxDescription),
		"purpose", size(fsm.MaxPurpose), "links of one key", count(fsm.MaxLinks), "reason for a change", size(fsm.MaxReason),
		"custom classes", count(fsm.MaxClasses), "offline decryption lease of a class", period(fsm.MaxGrace),
		"wait before a destruction", period(fsm.MaxDestroyWait))
	section("Identities and rights",
		"identities", count(fsm.MaxIdentities), "valid client certificates", count(fsm.MaxCertificates),
		"lifetime of a client certificate", period(pki.MaxClientLife), "lifetime of a KMIP client's certificate", period(fsm.MaxApplianceLife),
		"lifetime of a login session", period(fsm.MaxSessionLife),
		"lifetime of an administrator's API token", period(fsm.MaxAdministratorToken), "grants", count(fsm.MaxGrants),
		"groups", count(fsm.MaxGroups), "members of one group", count(fsm.MaxMembers), "groups in one login", count(fsm.MaxSessionGroups),
		"trusted external CAs", count(fsm.MaxForeignAuthorities))
	section("Certificate authorities",
		"lifetime of a CA certificate", period(fsm.MaxAuthorityLife), "certificates in a chain", count(fsm.MaxChain),
		"names in one certificate", count(fsm.MaxNames))
	section("Wallets",
		"wallets", count(fsm.MaxWallets), "period of a wallet's limits", period(fsm.MaxWalletPeriod),
		"transactions of one wallet within its period", count(fsm.MaxSpends),
		"transactions of all wallets within theirs", count(fsm.MaxAllSpends),
		"open allowances of one wallet", count(fsm.MaxAllowances), "payments in one transaction", count(fsm.MaxPayments),
		"address lists", count(fsm.MaxAddressLists), "addresses in one list", count(fsm.MaxListed),
		"addresses in all lists and their staged changes", count(fsm.MaxAllListed), "refusals before a wallet stops", count(fsm.MaxRefusals),
		"data of a contract call, or a plain message", size(fsm.MaxCalldata),
		"Ethereum transaction or typed message in JSON", size(ethereum.MaxJSON),
		"Tron transaction in JSON", size(tron.MaxInput), "memo", size(fsm.MaxMemo),
		"signed Solana transaction", size(solana.MaxPacket), "signed Solana transaction of version 1", size(solana.MaxTransaction),
		"PSBT", size(bitcoin.MaxPSBT), "inputs of a PSBT", count(bitcoin.MaxInputs), "outputs of a PSBT", count(bitcoin.MaxOutputs))
	section("Cluster",
		"nodes", count(fsm.MaxNodes), "custodians", count(fsm.MaxCustodians), "unused join tokens", count(fsm.MaxJoinTokens),
		"lifetime of a join token", period(fsm.MaxJoinTokenLife), "duration of a ceremony", period(fsm.MaxCeremonyLife))
}
