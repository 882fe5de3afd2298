package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

type decadeEvent struct {
	after  time.Duration
	happen func()
}

// planEvents leaves the last third of the run without an outage or a restore, so that everything they postponed becomes due.
func (d *decade) planEvents(end time.Duration) []decadeEvent {
	within := func(span time.Duration) time.Duration { return time.Duration(d.random.Int64N(int64(span))) }
	events := []decadeEvent{{end/6 + within(end/6), d.switchOffForAMonth}, {end/2 + within(end/6), d.restoreAfterAFire}}
	events = append(events, decadeEvent{end * 7 / 10, d.copies[readWhileScheduled].discard})
	for year := range int(end / oneYear) {
		start := time.Duration(year) * oneYear
		events = append(events,
			decadeEvent{start + within(oneYear), func() { d.replaceNode(d.nodes[year%len(d.nodes)], year%2 == 1) }},
			decadeEvent{start + oneYear/2, d.inspectVersions})
	}
	slices.SortFunc(events, func(a, b decadeEvent) int { return cmp.Compare(a.after, b.after) })
	return events
}

// onNode repeats a command of the production page on a node's machine.
func (d *decade) onNode(why chore, n *member, command, stdin string) string {
	d.tally.typed(why, 1)
	stdout, _ := d.shell(d.onMachine(command, n), stdin)
	return stdout
}

// newMachine keeps only a node's name and API address. It returns where the old backup volume now is.
func (d *decade) newMachine(why chore, n *member) (backups string) {
	old, err := os.MkdirTemp(d.mounts, "old")
	d.desk.must(err)
	move(d.t, filepath.Join(d.mounts, n.id), filepath.Join(old, n.id))
	d.desk.must(os.RemoveAll(n.dir))
	d.provision(n)
	d.onNode(why, n, d.taken["chat.url"], d.chatURL)
	return filepath.Join(old, n.id, "backups")
}

func (d *decade) startService(why chore, n *member) {
	d.tally.typed(why, 1)
	d.start(d.t, n)
}

func (d *decade) awaitStart(n *member) {
	eventually(d.t, time.Minute, n.id+" has started", func() error { return d.admin.run(d.t, "health", "--config", n.config()).has("sealed") })
}

func (d *decade) savePINAndLogKey(why chore, n *member) {
	d.onNode(why, n, d.taken["conclave log-key"], "")
	d.onNode(why, n, d.taken["tar -c"], "")
}

// awaitErasures waits for what a real cluster would have finished minutes after each destruction, and not at the end of a step.
func (d *decade) awaitErasures() {
	var stepped time.Time
	eventually(d.t, harness.Patience, "the nodes have confirmed this step's erasures", func() error {
		var erasing struct{ Items []listedItem }
		d.admin.document(d.t, &erasing, "key", "list", "--state", "destroying", "--limit", "1")
		if len(erasing.Items) > 0 {
			if time.Since(stepped) > 8*time.Second { // a node erases its disk only every few minutes
				d.pass(time.Hour)
				stepped = time.Now()
			}
			return errors.New(erasing.Items[0].Name)
		}
		return nil
	})
}

// replaceNode follows the runbook "Replace a machine".
func (d *decade) replaceNode(n *member, dead bool) {
	d.tally.log(fmt.Sprintf("replacing %s (dead: %t)", n.id, dead))
	d.awaitErasures() // or the removal is refused
	if dead {
		d.servers[n.id].Kill()
	}
	d.types(replacingNode, "node remove --yes --reason replaced "+n.id)
	d.servers[n.id].Kill()
	d.newMachine(replacingNode, n)
	token := d.types(replacingNode, "node token "+n.id).out
	words := wordsIn(d.t, d.onNode(replacingNode, n, d.taken["conclave join"], token))
	d.startService(replacingNode, n)
	d.awaitStart(n)
	d.custodiansType(replacingNode, "ceremony roster --admit "+n.id+" --key "+strings.Join(strings.Fields(words), "-"), "alice", "bob")
	d.custodiansType(replacingNode, "unseal", "alice", "bob")
	d.savePINAndLogKey(replacingNode, n)
	d.pass(0)
}

// switchOffForAMonth follows the runbook "Start a cluster after a long outage". The nodes' certificates expire meanwhile.
func (d *decade) switchOffForAMonth() {
	d.tally.log("switching off for a month")
	for _, n := range d.nodes {
		d.stop(d.t, n)
	}
	d.clock.Advance(31 * oneDay)
	for _, n := range d.nodes {
		d.startService(switchingOn, n)
	}
	for _, n := range d.nodes {
		d.awaitStart(n)
	}
	d.custodiansType(switchingOn, "unseal", "bob", "carol")
	d.back(d.t)
	d.types(switchingOn, "clock confirm")
	d.restartedAt = d.clock.Now()
	d.pass(0)
}

// restoreAfterAFire loses all machines two hours after the applications' last round, and keeps the backup volumes.
func (d *decade) restoreAfterAFire() {
	d.pass(2 * time.Hour)
	d.pass(2 * time.Minute)
	eventually(d.t, time.Minute, "the nodes have saved their increments", func() error {
		if slices.ContainsFunc(d.alerts(), func(a shownAlert) bool { return a.Name == "keys-not-backed-up" }) {
			return errors.New("they have not")
		}
		return nil
	})
	d.tally.log("all nodes burn")
	for _, n := range d.nodes {
		d.servers[n.id].Kill()
	}
	collected := filepath.Join(d.mounts, "collected")
	d.desk.must(os.Mkdir(collected, 0o700))
	for _, n := range d.nodes {
		move(d.t, d.newMachine(restoring, n), filepath.Join(collected, n.id))
	}
	d.clock.Advance(6 * time.Hour)
	d.runRestoreGuide(collected)
	d.restoredAt = d.clock.Now()
	d.restartedAt = d.restoredAt
	d.followUpRestore()
	d.pass(0)
}

func (d *decade) runRestoreGuide(collected string) {
	first := d.nodes[0]
	guide := filepath.Join(d.desk.dir, "recovery")
	backup := strings.TrimSpace(d.types(restoring, "backup verify --field file "+collected).out)
	_, productionFlags, _ := strings.Cut(d.onMachine(d.taken["conclave join"], first), "conclave join")
	runbook := manualtest.Read(d.t, "cluster-lost.md")
	runbook.Command("backup verify")
	restore, _, _ := strings.Cut(runbook.Line(), " --datacenter")
	restore += productionFlags
	d.tally.typed(restoring, 1)
	d.desk.runs(manualtest.Split(restore,
		"sudo -u conclave ", "", "nightly.backup", backup, "collected", collected, "/var/tmp/recovery", guide)...)
	words := wordsIn(d.t, d.desk.sees("needs 2 of"))

	takePart := "ceremony recover " + filepath.Join(guide, "request.txt")
	present := []string{"alice", "bob"}
	confirm := func(name, words string) {
		d.people[name].hears(words, "the operator")
		d.people[name].agrees()
	}
	for _, name := range present {
		d.tally.openedShare(restoring)
		d.tally.typed(restoring, 1) // the copying of the answer
		person := d.people[name].runs(append(strings.Fields(takePart), d.identityOf(name)...)...)
		confirm(name, words)
		person.answers(yesOrNo, "yes")
		person.sees("Waiting for the operator")
		d.desk.must(os.WriteFile(filepath.Join(guide, name+".answer"), read(d.t, filepath.Join(person.dir, name+".answer")), 0o600))
	}
	d.desk.sees("Step 2 of 5")
	d.startService(restoring, first)
	d.desk.sees("n3: its token is in")
	var joined []string
	for _, n := range d.nodes[1:] {
		token := string(read(d.t, filepath.Join(guide, n.id+".token")))
		joined = append(joined, wordsIn(d.t, d.onNode(restoring, n, d.taken["conclave join"]+" --restore-settings", token)))
		d.startService(restoring, n)
	}
	for _, words := range joined {
		for _, name := range present {
			confirm(name, words)
		}
	}
	for _, name := range present {
		d.people[name].ends(0)
	}
	d.desk.ends(0, "The cluster is running again")
	d.custodiansType(restoring, takePart, "carol")
	move(d.t, filepath.Join(guide, "admin"), filepath.Join(d.desk.dir, "dora"))
}

// followUpRestore does steps 6 and 7 of the runbook.
func (d *decade) followUpRestore() {
	takeOffice := func(post, name string, more ...string) caller {
		d.tally.typed(restoring, 1)
		person := d.ben.with("HOME", d.t.TempDir())
		person.ok(d.t, append(manualtest.Split(d.taken["--take-over"], "ben", name), more...)...)
		d.addPerson(post, person, name)
		return person
	}
	delete(d.staff, "admin") // the restore has dismissed both administrators
	delete(d.staff, "ben")
	d.admin = takeOffice("admin", "dora", "--addr", strings.Join(d.addresses(), ","))
	d.types(restoring, "key release --all --reason confirmed")
	d.types(restoring, "client-cert renew --ttl 398d")
	d.types(restoring, "client-cert issue --role administrator --name erin --ttl 1y --out erin/")
	takeOffice("ben", "erin")
	for _, n := range d.nodes {
		d.savePINAndLogKey(restoring, n)
	}
	for _, name := range decadeIntermediates {
		d.types(takingOver, "ca create --auto-renew "+name)
	}
	for _, name := range d.wallets {
		d.types(releasing, "wallet release --reason compared "+name)
	}
}
