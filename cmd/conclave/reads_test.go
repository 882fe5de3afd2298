package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// The reads that BenchmarkReads measures. One that begins with a slash is a page of the console.
var (
	// smallReads have an answer of the same size in any catalog, and must have about the same cost.
	smallReads = []string{
		"alerts", "aws credential list", "ca certificates pki/root", "ca chain pki/root", "ca crl pki/root",
		"ca get pki/root $SERIAL", "ca list", "ca show pki/root", "can-i encrypt shop/cards", "ceremony list",
		"ceremony minutes --out $OUT", "ceremony status", "class list", "class show standard", "client-cert authority",
		"client-cert list", "client-cert trusted", "doctor", "export --prefix shop/", "grant history", "grant list --path shop",
		"group list", "incident shop/cards", "key dependants shop/cards", "key dependants --ending-within 30d",
		"key history shop/cards", "key list --limit 50", "key list --prefix shop/", "key list --state suspended",
		"key list --state destroyed", "key public shop/receipts", "key show shop/cards", "kmip folder kmip/db", "kmip list",
		"level show", "lockdown list", "log checkpoint", "log keys", "log list --limit 50",
		"log list --subject key/shop/cards", "log prove shop/cards --out $OUT", "node can-restart n1", "node list",
		"passkey address", "passkey list", "provider list", "report inventory --prefix shop/",
		"report migration shop/receipts", "request list", "request rules", "request show $REQUEST", "status",
		"tang list", "tang show disk", "token list", "usage list --key shop/cards", "wallet address treasury",
		"wallet address-list", "wallet history treasury", "wallet list", "wallet rules treasury", "wallet show treasury",
		"who-can encrypt shop/cards", "whoami", "why encrypt shop/cards",

		"/", "/keys", "/keys?folder=shop", "/keys?state=suspended", "/key?name=shop/cards",
		"/change?name=shop/cards&do=suspend", "/incident?name=shop/cards", "/wallets", "/wallet?name=treasury", "/people",
		"/grants", "/ceremonies", "/requests", "/request?id=$REQUEST", "/log", "/log?subject=key/shop/cards",
		"/proof?name=shop/cards", "/you", "/usage", "/create", "/setting?name=shop/cards&set=owner", "/usage.csv",
		"/passkeys",
	}
	// searches have a small answer, and look at every key or event for it.
	searches = []string{
		"grant list", "status -o json", "key list --class critical", "key list --label team=none", "key dependants --old",
		"log list --action key.suspend", "who-can encrypt *", "/keys?q=nothing", "/keys?sort=-last-used",
		"report calendar", "/calendar",
		"/log.csv?action=key.suspend", // the whole log exceeds the limits of a download
	}
	// wholeReads have an answer that covers the catalog or the log.
	wholeReads = []string{
		"export", "key list", "log list", "log export --out $OUT", "log verify", "report inventory",
		"report inventory -o json", "report inventory --csv", "report access",
		"report compliance --profile pci-dss-4 --out $OUT", "backup save $OUT", "/keys.csv",
	}
)

// unmeasured are the commands and pages that change something, use or try one key, wait, log in, or do not call a cluster.
var unmeasured = []string{
	"actions", "roles", "agent", "agree", "apply", "aws credential create", "aws credential revoke", "backup verify", "bench cluster",
	"bench hsm", "bulk continue", "bulk label", "bulk resume", "bulk retire", "bulk rotate", "bulk set-class",
	"bulk suspend", "ca create", "ca import", "ca install", "ca issue", "ca publish", "ca revoke", "ca serve", "ca sign",
	"ca sign-authority", "ca ssh", "ca ssh-trust", "ca template delete", "ca template set", "ca token", "ceremony abort",
	"ceremony appoint", "ceremony change-custodians", "ceremony drill", "ceremony forget", "ceremony generate",
	"ceremony host", "ceremony invite", "ceremony recover", "ceremony retire-master", "ceremony roster",
	"ceremony rotate-master", "ceremony verify-minutes", "class create", "class delete", "class update",
	"client-cert deny", "client-cert distrust", "client-cert issue", "client-cert renew", "client-cert request",
	"client-cert revoke", "client-cert rotate-authority", "client-cert trust", "clock confirm", "console", "context add",
	"context list", "context remove", "context use", "custodian accept", "custodian answer", "custodian from-paper",
	"custodian join", "custodian new", "custodian paper", "custodian passphrase", "custodian show", "datakey",
	"decapsulate", "decrypt", "deny", "dev", "encapsulate", "encrypt", "factor enrol", "factor reset", "factor verify",
	"files", "grant remove", "grant rollback", "group add", "group remove", "health", "hsm change-pin", "hsm init",
	"hsm probe", "hsm seal", "init", "join", "key activate", "key cancel-destroy", "key create", "key deactivate",
	"key destroy", "key export", "key import", "key import-key create", "key limit", "key release", "key resume",
	"bulk sign-off", "key reopen", "key sign-off",
	"key revoke", "key rotate", "key set-class", "key set-primary", "key suspend", "key update", "key wrap-for-import",
	"kmip client", "kmip create", "kmip hide", "kmip import", "kmip rename", "kmip restore", "kmip rotate", "kms-plugin",
	"level raise", "lockdown lift", "lockdown start", "log-key", "login", "logout", "mac", "migrate", "node drain",
	"node remove", "node token", "node undrain", "p11", "passkey revoke", "pgp key", "pgp sign", "provider add",
	"provider deny", "provider remove", "recover", "rehearse", "report checks", "report profile", "report strengths",
	"report verify", "request approve", "request reject", "request require", "request wait", "restore", "review confirm",
	"review revoke", "review start", "rewrap", "seal", "server", "sign", "tang create", "tang update", "token create",
	"token renew", "token revoke", "unseal", "usage verify", "verify", "verify-mac", "version", "wallet check",
	"wallet create", "wallet import", "wallet recover", "wallet release", "wallet rescue", "wallet set-address-list",
	"wallet set-rules", "wallet sign", "watch", "/login", "/login/factor", "/login/callback", "/remedy",
	"/sign-off", "/withdraw-sign-off",
}

func TestEveryReadIsInTheBenchmark(t *testing.T) {
	root, listed := cli.Root(deps()), map[string]bool{}
	for _, line := range slices.Concat(smallReads, searches, wholeReads, unmeasured) {
		name, _, _ := strings.Cut(line, "?")
		if c, _, err := root.Find(strings.Fields(line)); err == nil && c != root {
			name = c.CommandPath()
		}
		listed[name] = true
	}
	present := slices.Concat(leafCommands(root), consolePages(t))
	for _, name := range present {
		if !listed[name] {
			t.Errorf("%s is in none of the lists in this file: if it reads from a cluster, BenchmarkReads must measure it", name)
		}
	}
	for name := range listed {
		if !slices.Contains(present, name) {
			t.Errorf("%s is listed, and does not exist", name)
		}
	}
}

func leafCommands(c *cobra.Command) (paths []string) {
	if c.Hidden || c.Name() == "completion" || c.Name() == "help" || c.Annotations["topic"] != "" {
		return nil
	}
	if !c.HasSubCommands() {
		return []string{c.CommandPath()}
	}
	for _, sub := range c.Commands() {
		paths = append(paths, leafCommands(sub)...)
	}
	return paths
}

// consolePages reads the routes from the source, because a ServeMux does not list them.
func consolePages(t *testing.T) (pages []string) {
	t.Helper()
	files, err := filepath.Glob("../../transport/console/*.go")
	if err != nil {
		t.Fatal(err)
	}
	route := regexp.MustCompile(`"GET (?:([a-z][^" ]*)|\{\$\})"`)
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range route.FindAllSubmatch(source, -1) {
			pages = append(pages, "/"+string(found[1]))
		}
	}
	return pages
}
