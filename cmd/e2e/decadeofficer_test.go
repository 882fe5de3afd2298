package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// types runs a command as the administrator, who repeats it after the approvals that it needs.
func (d *decade) types(why chore, command string) outcome {
	d.t.Helper()
	const needsApproval, mostRequests = 5, 3
	for requests := 0; ; requests++ {
		d.tally.typed(why, 1)
		o := d.admin.run(d.t, append(strings.Fields(command), "--timeout", "2m")...)
		if o.code == 0 {
			return o
		}
		if o.code != needsApproval || requests == mostRequests {
			d.t.Fatalf("%s\n%s%s", o, o.out, o.errors)
		}
		d.approve(why)
	}
}

// approve asks two people for each rule of the waiting request: officers, treasurers or custodians.
func (d *decade) approve(why chore) {
	d.t.Helper()
	var waiting struct {
		Items []struct {
			ID      string
			Quorums []struct{ Can []string }
		}
	}
	d.admin.document(d.t, &waiting, "request", "list")
	command := "request approve --yes " + waiting.Items[0].ID
	for _, quorum := range waiting.Items[0].Quorums {
		if len(quorum.Can) != 3 {
			d.t.Fatalf("every group has three members, but %v can approve", quorum.Can)
		}
		for i := range 2 {
			name, isCustodian := strings.CutPrefix(quorum.Can[(d.round+i)%len(quorum.Can)], "custodian/")
			if isCustodian {
				d.custodiansType(why, command, name)
				continue
			}
			d.tally.typed(why, 1)
			d.tally.count("approvals with certificates: "+string(why), 1)
			d.users[name].ok(d.t, strings.Fields(command)...)
		}
	}
}

func (d *decade) custodiansType(why chore, command string, names ...string) {
	d.t.Helper()
	for _, name := range names {
		d.tally.openedShare(why)
		home := d.people[name].dir
		person := caller{dir: home, env: map[string]string{"HOME": home}}
		person.ok(d.t, append(strings.Fields(command), d.identityOf(name)...)...)
	}
}

func (d *decade) identityOf(custodian string) []string {
	return []string{"--identity", custodian + ".identity", "--passphrase-file", filepath.Join(d.secrets, "passphrase")}
}

type shownAlert struct{ Name, Node, What, Next, Event string }

// remedy returns what the officer does about an alert, or nil.
func (d *decade) remedy(name string) func(shownAlert) {
	return map[string]func(shownAlert){
		"drills-overdue":      d.drill,
		"reviews-overdue":     d.reviewGrants,
		"clients-ending":      d.replaceCredentials,
		"kmip-clients-ending": d.replaceCredentials,
		"roots-ending":        d.replaceRoot,
		"renewals-blocked":    d.moveIntermediates,
		"versions-kept":       d.confirmKept,
		"scheduled-key-used":  d.acknowledgeRead,
		"addresses-ending":    d.keepKeyPair,
	}[name]
}

// alerts returns the warnings, and the one notice that asks for work.
func (d *decade) alerts() (all []shownAlert) {
	observer := d.connect("admin")
	defer func() { _ = observer.Close() }()
	status, err := observer.Status(d.t.Context(), &vaultpb.StatusRequest{SkipDigests: true})
	d.desk.must(err)
	for _, a := range slices.Concat(status.GetAlerts(), status.GetNotices()) {
		ofThisMachine := a.GetName() == "disk-slow"
		// The notice stays for the intermediates, until they are moved to the new root.
		needsRoot := a.GetName() == "roots-ending" && strings.Contains(a.GetWhat(), "pki/root")
		if !ofThisMachine && (a.GetSeverity() != alert.Notice || needsRoot) {
			all = append(all, shownAlert{a.GetName(), a.GetNode(), a.GetWhat(), a.GetNext(), a.GetEvent().GetId()})
		}
	}
	return all
}

// lasting returns those of the alerts that stay for a further quarter of an hour. To a node, a step of the clocks is a pause in which
// it lost its leader and missed every date, so it raises alerts that it clears at its next checks.
func (d *decade) lasting(alerts []shownAlert) []shownAlert {
	const oneCheck, steadyLeader = 6 * time.Second, 15 * time.Second
	cleared := func(context.Context) error {
		shown := d.alerts()
		alerts = slices.DeleteFunc(alerts, func(a shownAlert) bool {
			return !slices.ContainsFunc(shown, func(b shownAlert) bool { return a.Name == b.Name && a.Node == b.Node })
		})
		if len(alerts) > 0 {
			return needlessWarning
		}
		return nil
	}
	for steps := 0; len(alerts) > 0 && steps < 3; steps++ {
		d.pass(5 * time.Minute)
		wait := oneCheck
		// That alert clears only after a leader has lasted, and the next step would depose it. One check finds the leader, and one confirms it.
		if slices.ContainsFunc(alerts, func(a shownAlert) bool { return a.Name == "node-alone" }) {
			wait += steadyLeader + 2*oneCheck
		}
		if harness.Poll(d.t.Context(), wait, "clearing", cleared) == nil {
			break
		}
	}
	return alerts
}

// pauseAlerts follow most steps. Waiting for them to clear takes seconds, so only every tenth round does.
var pauseAlerts = []string{
	"node-alone", "node-no-lease", "node-certificate-ending", "keys-not-backed-up", "backup-old", "logs-filling", "receiver-behind",
}

// followsPause includes a renewal that was late only because its date fell within the step.
func (a shownAlert) followsPause() bool {
	lateRenewal := a.Name == "renewals-blocked" && strings.Contains(a.What, "it is overdue")
	return lateRenewal || slices.Contains(pauseAlerts, a.Name)
}

func (d *decade) attendToAlerts() {
	alerts := d.alerts()
	if d.round%10 != 0 && !d.over {
		alerts = slices.DeleteFunc(alerts, shownAlert.followsPause)
	}
	for _, a := range alerts {
		if remedy := d.remedy(a.Name); remedy != nil && !a.followsPause() {
			d.tally.log(a.Name + ": " + a.What)
			d.tally.count("alerts: "+a.Name, 1)
			remedy(a)
		}
	}
	for _, a := range d.lasting(alerts) {
		d.tally.outcome(a.Name, fmt.Errorf("%w: %s", needlessWarning, a.What))
	}
}

type listedItem struct{ ID, Name string }

func (d *decade) lists(why chore, command string) []listedItem {
	var list struct{ Items []listedItem }
	d.types(why, strings.TrimPrefix(command, "conclave ")+" -o json").decode(d.t, &list)
	return list.Items
}

func (d *decade) drill(shownAlert) { d.custodiansType(drilling, "ceremony drill", custodians...) }

func (d *decade) reviewGrants(a shownAlert) {
	command := "review confirm"
	for _, grant := range d.lists(reviewing, a.Next) {
		command += " " + grant.ID
	}
	d.types(reviewing, command)
}

// replaceCredentials serves the people, and the two clients that cannot renew their own credentials, and no other.
func (d *decade) replaceCredentials(a shownAlert) {
	var calendar struct{ Items []listedItem }
	d.admin.document(d.t, &calendar, "report", "calendar", "--within", "60d", "--alert", a.Name)
	isProgram := func(ending listedItem) bool { _, isPerson := d.staff[filepath.Base(ending.Name)]; return !isPerson }
	if slices.ContainsFunc(calendar.Items, isProgram) { // a person needs no list, because the alert has their name
		d.tally.typed(fixedSecrets, 1)
	}
	for _, ending := range calendar.Items {
		name := filepath.Base(ending.Name)
		if person, is := d.staff[name]; is {
			d.tally.typed(renewing, 1)
			person.ok(d.t, "client-cert", "renew")
			continue
		}
		// A certificate can enter the last tenth of its life during the month off. Its timer has now renewed it, so the alert must clear.
		if _, hasTimer := d.timers[name]; hasTimer && d.clock.Now().Sub(d.restartedAt) < time.Hour {
			continue
		}
		switch name {
		case "mariadb":
			d.desk.must(os.Remove(filepath.Join(d.desk.dir, "mariadb", "mariadb.cnf")))
			d.types(fixedSecrets, addMariaDB)
			d.types(fixedSecrets, "token revoke --yes --reason replaced "+ending.ID)
		case "filer":
			d.desk.must(os.RemoveAll(filepath.Join(d.desk.dir, name)))
			d.types(fixedSecrets, addAppliance)
			d.types(fixedSecrets, "client-cert revoke --yes --reason replaced --role user --name filer --serial "+ending.ID)
		default:
			d.tally.outcome(name, fmt.Errorf("%w: %s", needlessWarning, a.What))
		}
	}
}

// replaceRoot leaves the distribution to the verifiers' timers, and the intermediates to renewals-blocked.
func (d *decade) replaceRoot(shownAlert) {
	d.types(replacingRoot, "key rotate pki/root")
	d.types(replacingRoot, "ca create pki/root")
}

// moveIntermediates runs the commands of each renewal that is blocked by the new root. No other obstacle is expected.
func (d *decade) moveIntermediates(a shownAlert) {
	var blocked struct {
		Items []struct{ Name, Detail string }
	}
	d.types(movingCAs, "report calendar -o json --alert "+a.Name).decode(d.t, &blocked)
	for _, ca := range blocked.Items {
		if !strings.Contains(ca.Detail, "another root") {
			d.tally.outcome(ca.Name, fmt.Errorf("%w: %s", needlessWarning, ca.Detail))
			continue
		}
		d.types(movingCAs, "key rotate "+ca.Name)
		d.types(movingCAs, "ca create "+ca.Name+" --parent pki/root --publish-before 2d")
	}
}
