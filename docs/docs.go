// Package docs embeds the manual, so that "conclave help TOPIC" shows the same pages as this folder. Package cmd/manual renders them.
package docs

import "embed"

// Files holds the pages, as FOLDER/TOPIC.md.
//
//go:embed */*.md
var Files embed.FS

// Section is a heading of the table of contents.
type Section struct {
	Title  string
	Folder string
	Topics []string // in reading order; a topic is unique in the manual
}

// Contents lists every page once. README.md in this folder and "conclave help" are made from it.
var Contents = []Section{
	{"Start", "start", []string{"install", "quick-start", "concepts", "production", "first-cluster", "questions", "glossary"}},
	{"Guides: using keys", "guides", []string{
		"use-keys", "manage-keys", "import-export", "programs", "console", "wallets", "wallet-clients",
	}},
	{"Guides: integrations", "guides", []string{
		"vault-api", "move-from-vault", "ca", "ssh", "sign-software", "pkcs11", "secrets", "storage", "aws",
	}},
	{"Guides: access and approvals", "guides", []string{"credentials", "login", "access", "approvals"}},
	{"Guides: audit", "guides", []string{"audit", "reports", "siem"}},
	{"Guides: ceremonies", "guides", []string{"new-custodian", "unseal", "ceremonies"}},
	{"Operations", "operations", []string{
		"containers", "datacenters", "devices", "backup", "monitoring", "maintenance", "upgrade", "migrate", "leave",
	}},
	{"Incident runbooks", "operations", []string{"compromise", "repair", "recovery", "cluster-lost"}},
	{"Reference", "reference", []string{
		"commands", "settings", "action-names", "alert-conditions", "metrics", "exit-codes", "size-limits", "api",
		"key-states", "policy-reference", "wallet-rules", "protocols", "vault-parameters", "log-formats", "stored-formats",
	}},
	{"Design", "design", []string{"architecture", "security-model", "trusted-core", "performance"}},
}

// Phrases maps sections, by their names for "conclave help", to what readers search for when they need them. A search that has all words
// of a phrase lists its section first. The words of an emergency are often too common to rank well, or are not the manual's own.
var Phrases = map[string][]string{
	"quorum-lost":                     {"lost two nodes", "lost 2 nodes", "lost majority", "lost most nodes"},
	"upgrade/roll-back":               {"downgrade", "rollback", "roll back upgrade"},
	"backup/schedule-backups":         {"RPO", "recovery point"},
	"compromise":                      {"stolen laptop", "lost laptop"},
	"leaver":                          {"offboarding", "employee left", "left the company"},
	"credentials/add-a-second-laptop": {"second laptop", "new laptop", "another laptop", "second computer"},
}

// Aliases maps other words that "conclave help" accepts to their pages. They are terms that readers look for.
var Aliases = map[string]string{
	"windows":      "install",
	"macos":        "install",
	"faq":          "questions",
	"lease":        "concepts",
	"revocation":   "concepts",
	"limits":       "security-model",
	"sign-jar":     "sign-code",
	"sign-windows": "sign-code",
}
