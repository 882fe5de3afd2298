package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/e2e/reads"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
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
	"bulk sign-off", "key allow-rotation", "key compromise", "key reopen", "key sign-off",
	"key revoke", "key rotate", "key set-class", "key set-primary", "key suspend", "key update", "key wrap-for-import",
	"kmip client", "kmip create", "kmip hide", "kmip import", "kmip rename", "kmip restore", "kmip rotate", "kms-plugin",
	"level raise", "lockdown lift", "lockdown start", "log-key", "login", "logout", "mac", "migrate", "node drain",
	"node remove", "node token", "node undrain", "p11", "passkey revoke", "pgp key", "pgp keyring", "pgp sign", "provider add",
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
	for _, line := range slices.Concat(reads.Small, reads.Searches, reads.Whole, unmeasured) {
		name, _, _ := strings.Cut(line, "?")
		if c, _, err := root.Find(strings.Fields(line)); err == nil && c != root {
			name = c.CommandPath()
		}
		listed[name] = true
	}
	present := slices.Concat(leafCommands(root), consolePages(t))
	for _, name := range present {
		if !listed[name] {
			t.Errorf("%s is in no list: add it to package reads if it reads from a cluster, or else to this file", name)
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
