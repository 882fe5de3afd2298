package logline_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/advice/logline"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestShortenedIDsKeepTheirRandomDigits(t *testing.T) {
	for text, want := range map[string]string{
		"kmip/db/01a2d3ee-b36a-7e1b-b03c-11560fda3e28":    "kmip/db/…0fda3e28", // these two were created in one millisecond
		"kmip/db/01a2d3ee-b36a-7e2c-9a41-7c02e95b61d4":    "kmip/db/…e95b61d4",
		"045e0672-158d-43ee-b805-99c85c2d964d":            "045e0672…",
		"serial=8c1b275b05ea40518c1b275b05ea4051 role=ca": "serial=8c1b275b… role=ca",
		"payments/20270103":                               "payments/20270103",
	} {
		if got := logline.Shortened(text); got != want {
			t.Errorf("%s is shortened to %s, want %s", text, got, want)
		}
	}
}

var update = flag.Bool("update", false, "rewrite testdata/lines.golden")

// silent are the commands that have no event under their own action.
var silent = []fsm.Action{
	"cluster.keep-time", "node.hybrid-key", "node.reserve-use", "node.return-use", "node.record-use", "node.report", "node.take-grace",
	"node.end-grace", "node.age-grace", "certificate.locate", "certificate.record-use", "key.due",
}

// shape is equal for events that are worded alike.
func shape(e fsm.Event) string {
	kind, _, _ := strings.Cut(e.Subject, "/")
	line := logline.Describe(e, logline.ExactAction)
	words := 0 // a note that only rewords the details has one shape
	if strings.Contains(line.Change(), line.Note()) {
		words = len(strings.Fields(line.Note()))
	}
	return fmt.Sprint(e.Action, kind, e.From == "", e.To == "", e.Fields().Has("deny"), words)
}

func TestEveryActionIsDescribed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	lines := map[string]string{}
	seen := map[fsm.Action]bool{}
	for _, e := range append(emitted(t), laterEvents...) {
		seen[e.Action] = true
		line := logline.Describe(e, logline.ExactAction)
		for _, name := range namedIn(e) {
			if !strings.Contains(line.Change(), name) || !strings.Contains(line.Note(), name) || !line.IsAbout(name) {
				t.Errorf("%s (%s) hides %s: %q", e.Action, e.Detail, name, line.Change())
			}
		}
		if e.Detail != "" && line.Change() == logline.Shortened(e.Detail) && line.Note() == "" {
			t.Errorf("%s (%s) has details in the terminal, and none in the console", e.Action, e.Detail)
		}
		if key := shape(e); lines[key] == "" {
			note := logline.Describe(e, plain.Action).Note()
			lines[key] = strings.TrimSpace(fmt.Sprintf("%s %s | %s | %s", e.Action, logline.Shortened(e.Subject), line.Change(), note))
		}
	}
	for d := range fsm.Deeds() {
		if (d.Writes() || d.Who == fsm.ByItself) && seen[d.Action] == slices.Contains(silent, d.Action) {
			t.Errorf("%s must either have a sample event or be listed as silent", d.Action)
		}
	}
	const golden = "testdata/lines.golden"
	got := "# action subject | terminal | console\n" + strings.Join(slices.Sorted(maps.Values(lines)), "\n") + "\n"
	if *update {
		must(t, os.WriteFile(golden, []byte(got), 0o644))
	}
	want, err := os.ReadFile(golden)
	must(t, err)
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("check that each line says what was done to whom, then run with -update:\n%s", diff)
	}
}

// namedIn finds people by the names of fields, whatever the action. It leaves out names whose quoting changes their spelling.
func namedIn(e fsm.Event) (names []string) {
	fields := e.Fields()
	for _, field := range []string{"who", "users", "custodian", "administrator", "approvers"} {
		names = append(names, fields.Find(field).Items...)
	}
	if fields.Has("role") {
		names = append(names, fields.Get("name"))
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "'") })
}

func TestWhomAnEventIsAbout(t *testing.T) {
	for _, c := range []struct{ action, subject, detail, about, notAbout string }{
		{"certificate.issue", "certificate/1", "role=administrator name=ada", "ada", "user/ada"},
		{"token.create", "token/1", "role=user name=ada", "spiffe://c/user/ada", "administrator/ada"},
		{"token.login", "token/1", "name=sso/Kim@example.com", "kim@example.com", "kim"},
		{"authority.deny", "authority/sso", "serial= identity='a b'", "sso/a b", "a"},
		{"group.change", "group/officers", "who=bob", "@officers", "officers"},
		{"grant.change", "grant/1", "deny '@sso/Key Admins' key.sign pay", "@sso/key admins", "Key Admins"},
		{"grant.change", "grant/1", fsm.Rule{Who: "sso/YQ=", Actions: []string{"user"}, Scope: "pay"}.String(), "sso/YQ=", "pay"},
		{"key.update", "key/eve", `labels users=ada changed="label users" was="ada,bob" now="ada"`, "bob", "eve"},
		{"key.update", "key/k", `owner=spiffe://c/user/bob changed="description" now="a users=eve"`, "bob", "eve"},
		{"key.lockdown", "cluster", "--owner sso/a b keys=1", "sso/a b", "sso/a"},
		{"class.update", "class/c", "approvals=use:1,destroy:2:board+officers:passkeys=1", "@officers", "@destroy"},
		{"token.login", "token/1", "name=sso/kim groups=pay,web", "@sso/web", "@web"},
		{"authority.trust", "authority/ext", "groups=jobs", "@ext/jobs", "@jobs"},
		{"passkey.add", "passkey/1", "who=olga groups=finance", "@finance", "finance"},
		{"factor.add-key", "identity/bob", `name="blue"`, "bob", "blue"},
	} {
		line := logline.Describe(fsm.Event{Action: fsm.Action(c.action), Subject: c.subject, Detail: c.detail}, logline.ExactAction)
		if !line.IsAbout(c.about) || line.IsAbout(c.notAbout) {
			t.Errorf("%s (%s) should be about %s, and not about %s", c.action, c.detail, c.about, c.notAbout)
		}
	}
}

func TestASearchFindsTheApprovalRulesOfAGroup(t *testing.T) {
	list := func(*vaultpb.ListEventsRequest) (*vaultpb.EventList, error) {
		return &vaultpb.EventList{Items: []*vaultpb.Event{
			{Action: "approval.require", To: "grant:2:officers"},
			{Action: "approval.require", From: "grant:2:officers", To: "grant:2:board"},
			{Action: "approval.require", From: "grant:2:board", To: "grant:2"},
		}}, nil
	}
	page, err := logline.Search("@officers", &vaultpb.ListEventsRequest{PageSize: 10}, list)
	must(t, err)
	if len(page.GetItems()) != 2 {
		t.Errorf("found %v, want the first two events", page.GetItems())
	}
}

func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }
