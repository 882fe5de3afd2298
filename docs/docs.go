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
	{"Start", "start", []string{
		"install", "quick-start", "concepts", "first-cluster", "glossary",
	}},
	{"Guides: using keys", "guides", []string{
		"use-keys", "classes", "import-export", "files", "hot-wallet", "wallet-rules", "bulk", "programs", "rest", "console",
	}},
	{"Guides: integrations", "guides", []string{
		"vault-api", "vault-parameters", "move-from-vault", "sops", "kubernetes", "pkcs11", "ssh", "ca", "vault-pki", "acme", "ssh-certificates",
		"jwt", "sign-release", "cosign", "sign-deb", "sign-code", "wallet-clients",
		"kmip",
		"mariadb",
		"aws-kms", "aws-xks", "tang",
	}},
	{"Guides: access and approvals", "guides", []string{
		"onboarding", "contexts", "certificates", "tokens", "login", "providers", "company-identities", "four-eyes", "passkeys", "policy",
		"from-vault",
	}},
	{"Guides: audit", "guides", []string{
		"audit", "auditor", "reports", "compliance", "syslog", "siem",
	}},
	{"Guides: ceremonies", "guides", []string{
		"new-custodian", "unseal", "custodians", "rotate-master", "paper", "minutes",
	}},
	{"Operations: deployment", "operations", []string{
		"manual-setup", "containers", "helm", "load-balancer", "two-datacenters", "restart", "load",
	}},
	{"Operations: devices", "operations", []string{
		"devices", "sealed-keystore", "pins", "at-rest",
	}},
	{"Operations: backup and upgrades", "operations", []string{
		"backup", "wallet-recovery", "archive", "upgrade", "migrate",
	}},
	{"Operations: monitoring", "operations", []string{
		"monitoring", "alerts",
	}},
	{"Operations: incident runbooks", "operations", []string{
		"stolen-key", "machine-stolen", "machine-replaced", "disk-full", "disk-damaged", "datacenter-lost",
		"most-nodes-are-lost", "all-is-lost", "last-administrator",
	}},
	{"Reference", "reference", []string{
		"commands", "settings", "action-names", "alert-conditions", "metrics", "exit-codes", "size-limits", "api",
	}},
	{"Design", "design", []string{
		"architecture", "security-model", "trusted-core", "performance",
	}},
}

// Aliases maps other words that "conclave help" accepts to their pages: topics of earlier releases, and terms that readers look for.
var Aliases = map[string]string{
	"windows":      "install",
	"macos":        "install",
	"lease":        "concepts",
	"revocation":   "concepts",
	"limits":       "security-model",
	"sign-jar":     "sign-code",
	"sign-windows": "sign-code",
}
