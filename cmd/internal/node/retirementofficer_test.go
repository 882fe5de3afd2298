package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
)

// terminal keeps what a command prints.
type terminal struct {
	unchanged func() bool // reports whether the command has yet to take effect

	mu              sync.Mutex
	all, beforehand strings.Builder
}

func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unchanged() {
		t.beforehand.Write(p)
	}
	return t.all.Write(p)
}

const officerHost = "10.0.1.1"

// command runs a command line as the officer.
func (c *company) command(line string, unchanged func() bool) (*terminal, int) {
	return c.commandFrom(officerHost, line, unchanged)
}

func (c *company) commandFrom(host, line string, unchanged func() bool) (*terminal, int) {
	env := map[string]string{
		"CONCLAVE_ADDR": c.anyNode(), "CONCLAVE_CACERT": filepath.Join(c.dir, "ca.crt"),
		"CONCLAVE_CERT": filepath.Join(c.dir, c.runBy(line)+".crt"), "CONCLAVE_KEY": filepath.Join(c.dir, c.runBy(line)+".key"),
	}
	args, out := strings.Fields(line), &terminal{unchanged: unchanged}
	if args[0] == "bulk" {
		args = append(args, "--yes", "--results", filepath.Join(c.dir, string(request())))
	}
	return out, cli.Run(c.ctx(), cli.Deps{
		Stdin: strings.NewReader(""), Stdout: out, Stderr: out, Getenv: func(name string) string { return env[name] },
		Dial: c.net.Host(host).Dial, Commands: commands.With(nil),
	}, args)
}

// do runs a command that must succeed.
func (c *company) do(line string) string {
	c.t.Helper()
	out, code := c.command(line, func() bool { return false })
	if code != 0 {
		c.t.Fatalf("%s: exit code %d: %s", line, code, &out.all)
	}
	return out.all.String()
}

var startingClasses = []string{"lasting", "lasting", "yearly", "quarterly"}

// shortPeriods are stricter than those of every starting class, so that a change to them needs no approval. Their odd
// hours, like those of every other period, keep dates away from the seconds in which the nodes run.
const shortPeriods = " --rotate-every 300h --originator-period 348h --recipient-period 996h"

func (c *company) createClasses() {
	const create = "class create --export --min-destroy-wait 36h "
	c.do(create + "lasting")
	c.do(create + "yearly --rotate-every 2172h --originator-period 4380h --recipient-period 8772h")
	c.do(create + "quarterly --rotate-every 1092h --originator-period 2172h --recipient-period 3612h")
	c.do(create + "short --protect-in-use 2172h" + shortPeriods)
}

// retirement is a step by which the officer ends or narrows the use of a key.
type retirement struct {
	name string
	// lines are its commands. KEY, VERSION and CLASS are those of the job that it is aimed at.
	lines []string
	// aims reports whether the step is likely to stop a job that uses this version.
	aims  func(j *job, k *fsm.Key, v *fsm.KeyVersion) bool
	later lossEvent // of the date that it sets, if it stops nobody at once
}

// cause is what the refusals that follow the step are counted as.
func (r retirement) cause() string { return cmp.Or(string(r.later), r.name) }

var retirements = []retirement{
	{name: "deactivate a version", aims: needsActive, lines: []string{"key deactivate KEY --version VERSION --reason old"}},
	{name: "deactivate a key", aims: needsActive, lines: []string{"key deactivate KEY --reason old"}},
	{name: "revoke", aims: needsActive, lines: []string{"key revoke KEY --version VERSION --reason superseded"}},
	{name: "destroy a version", aims: outlasts(destructionOrder), lines: []string{destroyVersion}},
	{name: "destroy a version that verifies", aims: outlasts(destruction), lines: []string{destroyVersion}, later: destruction},
	{name: "destroy a key", lines: []string{"key deactivate KEY --reason old", "key destroy KEY --override-in-use --reason old"},
		aims: func(j *job, _ *fsm.Key, v *fsm.KeyVersion) bool {
			return v.State == fsm.StateActive && j.stoppedBy(destructionOrder)
		}},
	{name: "never exportable", lines: []string{"key update KEY --never-exportable"},
		aims: func(j *job, k *fsm.Key, _ *fsm.KeyVersion) bool { return j.stoppedBy(exportEnd) && !k.NeverExportable }},
	{name: "set a date", aims: needsActive, lines: []string{"key update KEY --version VERSION --deactivate-at DATE"}, later: deactivation},
	{name: "move to another class", aims: pastShortPeriods, lines: []string{"key set-class KEY short"}},
	{name: "shorten a class's periods", aims: pastShortPeriods,
		lines: []string{"class create NEW --from CLASS", "key set-class KEY NEW", "class update NEW" + shortPeriods}},
	{name: "bulk set-class", lines: []string{"bulk set-class --prefix KEY --to yearly"}, later: recipientEnd,
		aims: func(_ *job, k *fsm.Key, _ *fsm.KeyVersion) bool { return k.Class == "lasting" }},
	{name: "bulk retire", lines: []string{"bulk retire --all --idle-for 30d --reason rotated --destroy --include-unfinished"},
		aims: func(*job, *fsm.Key, *fsm.KeyVersion) bool { return true }},
}

const destroyVersion = "key destroy KEY --version VERSION --after 492h --override-in-use --reason old"

func needsActive(j *job, _ *fsm.Key, v *fsm.KeyVersion) bool {
	return v.State == fsm.StateActive && j.stoppedBy(deactivation)
}

// outlasts aims at a job that goes on with a deactivated version until an event.
func outlasts(until lossEvent) func(*job, *fsm.Key, *fsm.KeyVersion) bool {
	return func(j *job, _ *fsm.Key, v *fsm.KeyVersion) bool {
		return v.State == fsm.StateDeactivated && j.stoppedBy(until)
	}
}

// pastShortPeriods aims at an old version of a key that its class rotates. For other keys, such a change is refused.
func pastShortPeriods(j *job, k *fsm.Key, v *fsm.KeyVersion) bool {
	rotates := fsm.Renews(k.Algorithm) && k.Kind().Rotation == fsm.RotatesByTime
	return rotates && j.version != 0 && slices.Contains(startingClasses, k.Class) && time.Since(v.ActivatedAt.Time()) > 42*oneDay &&
		(needsActive(j, k, v) || j.stoppedBy(recipientEnd) && !v.State.Doomed())
}

// manageKeys rotates some keys and takes the next step from a shuffled deck. The officer heeds no warning.
func (c *company) manageKeys() {
	for range 2 {
		c.rotate(oneOf(c.random, c.activeKeys()))
	}
	if len(c.deck) == 0 {
		for _, i := range c.random.Perm(len(retirements)) {
			c.deck = append(c.deck, retirements[i])
		}
	}
	c.aim(c.deck[0])
	c.deck = c.deck[1:]
	for _, step := range retirements { // so that most seeds meet every cause without fillCoverage
		if c.today > simulatedDays/3 && c.model.refusals[step.cause()] < fewestRefusals {
			c.aim(step)
		}
	}
}

// aim takes a step against a job that it is likely to stop, if there is one.
func (c *company) aim(step retirement) {
	var target *job
	for _, i := range c.random.Perm(len(c.jobs)) {
		j := c.jobs[i]
		k := c.record(j.key)
		if k.Destroyed() || j.nextRun > simulatedDays || !step.aims(j, k, k.VersionRecord(fsm.Version(c.versionFor(j)))) {
			continue
		}
		// The kinds that no date ends would otherwise be refused too rarely.
		if target == nil || c.model.refusals[target.key.kind] >= fewestRefusals && c.model.refusals[j.key.kind] < fewestRefusals {
			target = j
		}
	}
	if target != nil {
		c.take(step, target)
	}
}

func (c *company) take(step retirement, j *job) {
	date := time.Now().Add(time.Duration(c.random.IntN(14))*oneDay + oneDay/2)
	fill := strings.NewReplacer("KEY", j.key.name, "VERSION", fmt.Sprint(c.versionFor(j)),
		"CLASS", c.record(j.key).Class, "NEW", fmt.Sprint("day-", c.today), "DATE", date.UTC().Format(time.RFC3339))
	for _, line := range step.lines {
		line = fill.Replace(line)
		if strings.HasPrefix(line, "key deactivate") || strings.HasPrefix(line, "key revoke") {
			line += " --yes" // a CA with unexpired certificates has always needed it
		}
		leader := c.leader()
		before := c.controls(leader, j.key)
		out, code := c.command(line, func() bool { return c.controls(leader, j.key) == before })
		if code != 0 {
			c.t.Fatalf("%s: exit code %d: %s", line, code, &out.all)
		}
		c.awaitSchedule()
		c.model.afterStep(c.losses(c.state()), step.name, out.beforehand.String())
	}
}

// controls sums up all that a step can change to stop a caller at once.
func (c *company) controls(leader *process, target *ownedKey) string {
	s := leader.replica.State()
	class := s.Classes().Record(s.KeyRecord(fsm.KeyName(target.name)).Class)
	return fmt.Sprintln(len(c.losses(s)), class.Name, class.Revision)
}

// announcers are the alerts that tell of coming dates.
var announcers = map[string]lossEvent{
	"keys-ending": deactivation, "versions-ending": deactivation, "versions-ending-in-use": deactivation,
	"decryption-ending": recipientEnd, "destruction-coming": destruction,
}

// readAlerts runs the command that the raised alerts recommend. An alert has only the number of its versions, so a listed
// date counts as announced only if the calendar has it under that alert, and the alert has counted all such dates.
func (c *company) readAlerts() {
	time.Sleep(guard.SweepEvery + 5*time.Second)                        // of the bubble's clock: the nodes report uses, and then look
	out, _ := c.command("alerts -o json", func() bool { return false }) // it fails while an alert is raised
	var raised struct {
		Alerts, Notices []struct{ Name, What, Next string }
	}
	if err := json.NewDecoder(strings.NewReader(out.all.String())).Decode(&raised); err != nil {
		c.t.Fatalf("%v: %s", err, &out.all)
	}
	answers := map[string]string{}
	for _, a := range slices.Concat(raised.Alerts, raised.Notices) {
		event, announces := announcers[a.Name]
		if !announces {
			continue
		}
		coming := slices.DeleteFunc(c.listCalendar(a.Name), (*vaultpb.CalendarEntry).GetEnded)
		if len(coming) > 0 && len(coming) != int(c.model.number(strings.Fields(a.What)[0])) {
			c.t.Logf("day %d: the calendar has %d versions for %s: %s", c.today, len(coming), a.Name, a.What)
			continue
		}
		if answers[a.Next] == "" {
			answers[a.Next] = c.do(strings.TrimPrefix(a.Next, "conclave "))
		}
		named := c.model.namedIn(answers[a.Next])
		for _, e := range coming {
			v := keyVersion{e.GetKey(), e.GetVersion()}
			if !strings.Contains(answers[a.Next], fmt.Sprintf(" UTC: %s of %s\n", event, v)) {
				continue
			}
			c.model.announced[loss{v, event}] = named[v]
			if event == deactivation && c.passesDateOn(v) {
				c.model.announced[loss{keyVersion{v.key, v.version + 1}, event}] = named[v]
			}
		}
	}
}

// listCalendar returns the officer's calendar, or only the entries of one alert.
func (c *company) listCalendar(alert string) []*vaultpb.CalendarEntry {
	api := c.connect(&application{address: officerHost, certificate: *cmp.Or(c.lead, &c.adminTLS)})
	defer func() { _ = api.Close() }()
	page, err := api.ListCalendar(c.ctx(), &vaultpb.ListCalendarRequest{Alert: alert, PageSize: 10_000})
	c.must(err)
	return page.GetItems()
}

// passesDateOn reports whether a rotation would give this version's end date to the next version. Both can fall into one
// pause, so that the officer sees the date only under this version's number.
func (c *company) passesDateOn(v keyVersion) bool {
	primary := c.state().KeyRecord(fsm.KeyName(v.key)).PrimaryVersion()
	return uint32(primary.Version) == v.version && primary.Dates != nil && !primary.Dates.DeactivateAt.IsZero()
}
