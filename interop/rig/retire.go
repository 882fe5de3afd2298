package rig

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// KeyKind decides which of the guide's commands retire a version.
type KeyKind int

// The kinds, in the order of the guide's blocks.
const (
	OrdinaryKey KeyKind = iota
	TangKey
	KMIPObject
	keyKinds
)

const pastWaitingPeriod = 7*24*time.Hour + time.Hour

// OldData is what a foreign program wrote with a key version that has since been replaced.
type OldData struct {
	Kind    KeyKind
	Key     string
	Version int
	// Dependant is how the commands that schedule the destruction must name what needs the version.
	Dependant string

	// Read restarts the program, so that it has no key in memory, and reads the data.
	Read func() error
	// Reencrypt moves the data to a later version, as the product's guide says.
	Reencrypt func()
	// ReadBackup is Read for a copy that Reencrypt leaves alone.
	ReadBackup func() error
}

// retirement follows "Retire an old key" in storage.md.
type retirement struct {
	OldData
	t                testing.TB
	c                *Cluster
	schedule, cancel string // the guide's commands
}

// Retire destroys the version by the guide, which is the page storage.md. It first makes the mistakes that would lose the data,
// and requires that each one is refused, or is announced in time to undo it. The cluster must have a clock.
func (c *Cluster) Retire(t testing.TB, guide *Page, data OldData) {
	r := retirement{OldData: data, t: t, c: c}
	for kind := range keyKinds {
		if commands := guide.Take(""); kind == data.Kind {
			r.schedule = commands
		}
	}
	r.cancel = guide.Take("")

	c.Run(t, fmt.Sprintf("export KEY=%s OLD=%d NEW=%d", data.Key, data.Version, data.Version+1))
	r.retireAsIdle()
	r.retireTooEarly()
	r.retireAfterReencryption()
}

func (r retirement) retireAsIdle() {
	r.t.Log("an idle version is not retired")
	r.c.Idle(r.t, 2*time.Hour)
	for _, choice := range []string{"--finished", "--idle-for 1h --accept-gaps"} {
		r.t.Log(r.c.Run(r.t, "conclave bulk retire --prefix $KEY --destroy --reason idle --yes "+choice))
		r.awaitVersion(`.state == "active"`)
	}
	if r.Kind == KMIPObject { // bulk retire never considers an object, so only the refusal of key destroy protects it
		r.c.Run(r.t, "conclave key deactivate $KEY --reason idle --yes")
		r.contains(r.c.Refuses(r.t, "conclave key destroy $KEY --reason idle"), "--unneeded")
	}
	r.succeeds("reading the backup", r.ReadBackup())
}

func (r retirement) retireTooEarly() {
	r.t.Log("the officer wrongly states that the data has moved")
	r.contains(r.scheduleDestruction(), r.Dependant)
	if r.Kind == KMIPObject { // no notice announces the end of a version that is signed off
		r.awaitAlert("destruction-coming")
	}
	r.fails("reading during the waiting period", r.Read())
	r.awaitAlert("scheduled-key-used")
	r.awaitAlert("destruction-held")
	if r.Kind != KMIPObject { // these clients check the node's certificate, so they cannot pass a second waiting period: see Idle
		r.c.Idle(r.t, pastWaitingPeriod)
	}
	r.awaitVersion(`.state == "destroy-scheduled" and .destroy_at == null`)
	r.c.Run(r.t, r.cancel)
	r.succeeds("reading after the cancellation", r.Read())
	for id := range strings.FieldsSeq(r.alerts(`select(.name == "scheduled-key-used") | .event.id`)) {
		r.c.Run(r.t, "conclave alerts --acknowledge "+id)
	}
}

func (r retirement) retireAfterReencryption() {
	r.t.Log("the data moves, and the version is destroyed")
	r.Reencrypt()
	r.schedule = strings.Replace(r.schedule, "--below $NEW", "--version $OLD", 1) // the cancellation has made it kept
	r.scheduleDestruction()
	r.succeeds("reading during the waiting period", r.Read())
	r.c.Idle(r.t, pastWaitingPeriod)
	r.awaitVersion(`.state == "destroyed"`)
	if alert := r.alerts(`select(.name == "scheduled-key-used")`); alert != "" {
		r.t.Fatalf("the program asked for a version that it no longer needs: %s", alert)
	}
	r.fails("reading the backup after the destruction", r.ReadBackup())
	r.succeeds("reading after the destruction", r.Read())
}

// scheduleDestruction returns what the officer sees.
func (r retirement) scheduleDestruction() string {
	r.t.Helper()
	commands := r.schedule
	if strings.HasPrefix(commands, "conclave key deactivate") && r.checkVersion(`.state == "deactivated"`) == nil {
		_, commands, _ = strings.Cut(commands, "\n") // as the guide says
	}
	printed := r.c.Run(r.t, "exec 2>&1\n"+commands)
	r.t.Log(printed)
	r.awaitVersion(`.state == "destroy-scheduled" and .destroy_at != null`)
	return printed
}

// checkVersion returns nil if a condition in jq's language holds for the old version.
func (r retirement) checkVersion(condition string) error {
	filter := fmt.Sprintf(".versions[] | select(.version == %d) | ., (%s)", r.Version, condition)
	_, err := r.c.Try("conclave key show $KEY -o json | jq -ce '" + filter + "'")
	return err
}

func (r retirement) awaitVersion(condition string) {
	r.t.Helper()
	Eventually(r.t, "the old version", func() error { return r.checkVersion(condition) })
}

// alerts applies a filter in jq's language to every alert and notice. Exit code 11 means that there are alerts.
func (r retirement) alerts(filter string) string {
	r.t.Helper()
	return r.c.Run(r.t, "{ conclave alerts -o json || [ $? = 11 ]; } | jq -r '.alerts[], .notices[] | "+filter+"'")
}

func (r retirement) awaitAlert(name string) {
	r.t.Helper()
	Eventually(r.t, "the alert "+name, func() error {
		if names := r.alerts(".name"); !strings.Contains(names, name+"\n") {
			return fmt.Errorf("the alerts are %q", names)
		}
		return nil
	})
	r.t.Log(r.alerts(`select(.name == "` + name + `") | .what, .next`))
}

func (r retirement) contains(printed, want string) {
	r.t.Helper()
	if !strings.Contains(printed, want) {
		r.t.Fatalf("%q is not in:\n%s", want, printed)
	}
}

func (r retirement) succeeds(what string, err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%s: %v", what, err)
	}
}

func (r retirement) fails(what string, err error) {
	r.t.Helper()
	if err == nil {
		r.t.Fatalf("%s succeeded", what)
	}
	r.t.Logf("%s fails, as it must: %v", what, err)
}
