package manual

import (
	"slices"
	"strings"
	"testing"
)

func TestFormsOfAWordAreOneTerm(t *testing.T) {
	var seen []string
	for _, forms := range []string{
		"rotate Rotating rotations rotated", "proxy proxies proxied", "add adding added", "stop stopped", "key keys key's",
		"class classes", "renew renewal", "size sizing", "IPv6 `ipv6`?", "deleting destroyed", "8200", "820",
	} {
		got := slices.Compact(terms(forms))
		if len(got) != 1 || slices.Contains(seen, got[0]) {
			t.Errorf("%s: %q", forms, got)
		}
		seen = append(seen, got...)
	}
}

func TestRanking(t *testing.T) {
	guide := Page{Topic: "run", Path: "guides/run.md", Title: "Run", text: "# Run\nA disk, a disk, a node.\n" +
		"## Disks\n<!-- topic: space -->\nSee [this](hidden.md).\n" +
		"## Check\nA proxy.\n```\n# comment\n```\n### Deeper\nA node, a fan.\n## Check\nA fan.\n"}
	guide.findParts()
	reference := Page{Topic: "list", Path: "reference/list.md", Title: "List", text: "# List\nA proxy.\n"}
	for query, want := range map[string]string{
		"disk":          "space run",
		"proxies":       "run/check list",
		"comment":       "run/check",
		"fan of a node": "run/deeper run/check-1 run",
		"hidden topic":  "",
		"how do I":      "",
	} {
		var names []string
		for _, m := range rank([]Page{reference, guide}, terms(query)) {
			names = append(names, m.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	if got, _ := guide.sectionAt("check"); !strings.HasSuffix(got.text, "### Deeper\nA node, a fan.\n") {
		t.Errorf("the section does not end with its subsection: %q", got.text)
	}
}

func TestCommonQuestionsFindTheirSections(t *testing.T) {
	for query, want := range map[string]string{
		"adding a node":               "add-node",
		"size of a machine":           "performance",
		"unsealing after a power cut": "power-cut",
		"backups to S3":               "backup-s3",
		"proxy":                       "proxies",
		"does IPv6 work":              "ipv6",
		"renew tls certificate":       "questions/how-do-i-renew-a-tls-certificate",

		"grant that requires an encryption context": "questions/can-a-grant-require-an-encryption-context",
		"company TLS certificate on the API":        "questions/can-the-api-use-my-companys-own-tls-certificate",
	} {
		found := Search(query, 3)
		if !slices.ContainsFunc(found, func(m Match) bool { return m.Name == want }) {
			t.Errorf("%s: %s is not among %v", query, want, found)
		}
	}
}

func TestTheWordsOfAnEmergencyFindTheirSectionFirst(t *testing.T) {
	for want, queries := range map[string][]string{
		"quorum-lost":                     {"lost two of three nodes", "we lost 2 of 3 nodes", "majority of nodes lost"},
		"upgrade/roll-back":               {"downgrade", "rollback", "how do I downgrade?", "rolling back an upgrade"},
		"backup/schedule-backups":         {"RPO", "what is the recovery point objective"},
		"compromise":                      {"stolen laptop", "my laptop was stolen", "lost laptop"},
		"leaver":                          {"offboarding", "employee left the company"},
		"credentials/add-a-second-laptop": {"second laptop", "new laptop"},
	} {
		for _, query := range queries {
			if found := Search(query, 3); len(found) == 0 || found[0].Name != want {
				t.Errorf("%s: %s is not the first of %v", query, want, found)
			}
		}
	}
}

func TestEverySectionOpensByItsName(t *testing.T) {
	topics := map[string]Page{}
	for _, p := range Topics() {
		topics[p.Topic] = p
	}
	for _, p := range Pages() {
		for _, s := range p.sections() {
			opened, found := topics[p.nameOf(s)]
			if !found {
				opened, _ = OpenSection(p.nameOf(s))
			}
			if !strings.HasPrefix(opened.text, p.text[s.start:s.end]) {
				t.Errorf("%s does not open %q", p.nameOf(s), s.title)
			}
		}
	}
}
