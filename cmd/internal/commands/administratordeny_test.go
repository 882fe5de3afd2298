package commands_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// packagedDenies returns the commented section of the packaged policy, as its reader would uncomment it.
func packagedDenies(t *testing.T) string {
	t.Helper()
	policy, err := os.ReadFile("../../../scripts/package/policy.yaml")
	if err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`(?m)^# denies:\n(#  .*\n)+`).Find(policy)
	return regexp.MustCompile(`(?m)^# `).ReplaceAllString(string(section), "")
}

// secretUses returns the actions by which an administrator can have a key's secret used.
func secretUses() (all []*fsm.Deed) {
	for d := range fsm.Deeds() {
		if d.Uses() && d.Has(fsm.NeedsMaster) && d.Grantable() {
			all = append(all, d)
		}
		if d.Action == fsm.OpTangRecover { // nodes do it for any caller from the key's networks
			all = append(all, fsm.ActionSetNetworks.Deed())
		}
	}
	return all
}

func TestThePackagedDenyCoversEveryUseOfASecret(t *testing.T) {
	var file struct{ Denies []struct{ Actions []string } }
	if err := yaml.Unmarshal([]byte(packagedDenies(t)), &file); err != nil || len(file.Denies) != 2 {
		t.Fatalf("want an entry for each of the page's two administrators: %+v, %v", file, err)
	}
	var want []string
	for _, d := range secretUses() {
		if d.Who == fsm.KeyUsers || !d.Uses() { // a deny of these also covers the uses that are for administrators only
			want = append(want, d.Action.Granted().Verb())
		}
	}
	want = slices.Compact(slices.Sorted(slices.Values(want)))
	for _, deny := range file.Denies {
		if got := slices.Sorted(slices.Values(deny.Actions)); !slices.Equal(got, want) {
			t.Errorf("the policy denies %v, and the table of actions has %v", got, want)
		}
	}
}

func TestThePackagedDenyStopsAnAdministratorAndNamesTheirRenewals(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	ada, dir := environment(t, transporttest.Start(t)), t.TempDir()
	wantOutcome := func(line string, code int, warns bool) {
		t.Helper()
		got := run(ada, nil, strings.Fields(line)...)
		if got.code != code || strings.Contains(got.stderr, "web no longer renews itself") != warns {
			t.Errorf("%s: %+v", line, got)
		}
	}
	wantOutcome("client-cert issue --role administrator --name ben --out "+dir, 0, false)
	wantOutcome("client-cert issue --role user --name olga --out "+dir, 0, false)
	wantOutcome("ca create root --subject CN=Root", 0, false)
	wantOutcome("ca create web --parent root --subject CN=Web --life 200d --auto-renew", 0, false)
	wantOutcome("deny administrator/ben issue root", 0, false)
	wantOutcome("deny administrator/ada issue elsewhere", 0, false)
	wantOutcome("deny administrator/ada issue root --from 192.0.2.0/24", 0, true)

	file := filepath.Join(dir, "denies.yaml")
	if err := os.WriteFile(file, []byte(strings.Replace(packagedDenies(t), "/admin\n", "/ada\n", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	wantOutcome("can-i decrypt any/key", 0, false)
	wantOutcome("apply --yes --change-rights -f "+file, 0, true)
	for _, d := range secretUses() {
		wantOutcome("can-i "+string(d.Action)+" any/key", 4, false)
	}
	wantOutcome("key create any/key --algorithm aes-256-gcm", 0, false)

	wantOutcome("group add officers olga", 0, false)
	wantOutcome("request require grant 1 officers", 0, false)
	id := succeeds(t, ada, "deny", "administrator/ada", "sign", "any", "--field", "items.0.id")
	wantOutcome("grant remove "+id, 5, false)
}
