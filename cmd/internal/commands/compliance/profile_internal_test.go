package compliance

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const ours = `name: ours
title: Our rules
covers: All of them.
controls:
  - id: 1.10
    subject: Keys are strong
    checks:
      - {check: key-strength, with: {bits: 128}}
      - {check: key-period, with: {max: 1y}}
  - {id: K2, subject: The door is locked, outside: The door.}
`

func TestBuiltInProfilesUseEveryCheck(t *testing.T) {
	used := map[string]bool{}
	for _, name := range builtInProfiles() {
		p, err := loadProfile(name)
		if err != nil || p.Name != name {
			t.Fatalf("%s: %v", name, err)
		}
		for _, r := range p.Controls {
			for _, u := range r.Checks {
				used[u.Check] = true
			}
		}
	}
	if len(used) != len(checks) {
		t.Errorf("%d of %d checks are used: %v", len(used), len(checks), used)
	}
}

func TestAFaultyProfileIsRefused(t *testing.T) {
	if p, err := parseProfile([]byte(ours)); err != nil || p.Controls[0].ID != "1.10" {
		t.Fatalf("%+v, %v", p, err)
	}
	for _, c := range [][3]string{
		{"outside:", "outsid:", "not found"},
		{"outside: The door.", "outside: ' '", `needs "checks"`},
		{"key-strength", "key-strong", "no check"},
		{"bits: 128", "bits: 128, bytes: 1", "no parameter"},
		{"bits: 128", "bits: 128, bits: 1", "already defined"},
		{"bits: 128", "bits: 0", "needs bits"},
		{", with: {bits: 128}", "", "needs bits"},
		{"1y", "1y; rm -r x", "needs max"},
		{"K2", "1.10", "twice"},
		{"subject: Keys are strong", "", `"subject"`},
		{"name: ours", "name: ccss", "another name"},
		{"name: ours", "name: ../ours", `"name"`},
		{"covers: All of them.", "", `"covers"`},
		{"door.}\n", "door.}\n---\nname: more\n", "follows"},
		{"checks:\n", "checks:\n" + strings.Repeat("      - {check: key-approved}\n", maxUses), "more than"},
		{"name", strings.Repeat("\n", maxProfileBytes) + "name", "larger"},
	} {
		if _, err := parseProfile([]byte(strings.Replace(ours, c[0], c[1], 1))); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%.30q: %v, want %q", c[1], err, c[2])
		}
	}
}

func FuzzNoProfileIsMetByNothing(f *testing.F) {
	f.Add([]byte(ours))
	f.Add(builtInText("ccss"))
	nothing := newFacts()
	nothing.status, nothing.roster = &vaultpb.StatusReply{}, answered("the roster", nothing.roster.value, errChanged)
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := parseProfile(text)
		if err != nil {
			return
		}
		for _, c := range assess(p, nothing, "test").Controls {
			if c.Verdict == Met || c.Verdict == PartMet {
				t.Fatalf("%+v", c)
			}
		}
	})
}
