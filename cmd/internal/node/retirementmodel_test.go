package node

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// lossEvent is a change that stops some uses of a version. Those that a date can cause are worded as key dependants prints them.
type lossEvent string

const (
	deactivation     lossEvent = "end of originator period"
	recipientEnd     lossEvent = "end of recipient period"
	destruction      lossEvent = "destruction"
	destructionOrder lossEvent = "scheduling of the destruction"
	exportEnd        lossEvent = "end of exports"
)

type keyVersion struct {
	key     string
	version uint32 // 0: the whole key, with its future versions
}

func (v keyVersion) wholeKey() keyVersion { return keyVersion{key: v.key} }

func (v keyVersion) String() string { return fmt.Sprintf("version %d of %s", v.version, v.key) }

type loss struct {
	keyVersion
	event lossEvent
}

// pastLoss is a loss that has happened.
type pastLoss struct {
	loss
	cause string   // the officer's step, or the event of a date
	named []string // the callers that the officer was shown for it beforehand
}

// lossModel is the oracle. It learns who used what from the applications' replies alone, and who was named from the text
// that the officer saw.
type lossModel struct {
	t         *testing.T
	users     map[keyVersion][]string
	announced map[loss][]string // by alerts
	happened  map[loss]bool
	history   []pastLoss
	calls     int
	refusals  map[string]int // by cause, by kind of key and by sort of caller
}

func newLossModel(t *testing.T) *lossModel {
	return &lossModel{
		t: t, users: map[keyVersion][]string{}, announced: map[loss][]string{}, happened: map[loss]bool{}, refusals: map[string]int{},
	}
}

func (m *lossModel) used(v keyVersion, caller string) {
	if m.calls++; !slices.Contains(m.users[v], caller) {
		m.users[v] = append(m.users[v], caller)
	}
}

var (
	versionHeading = regexp.MustCompile(`^warning: version (\d+) of (\S+) has dependants:`)
	callerLine     = regexp.MustCompile(`^  (.+?): [a-z-]+(?: with version (\d+))?, [\d,]+ times?, last on `)
)

func (m *lossModel) number(digits string) uint32 {
	n, err := strconv.ParseUint(digits, 10, 32)
	if err != nil {
		m.t.Fatal(err)
	}
	return uint32(n)
}

// namedIn returns the callers that an answer names for each version. It fails if the answer reports a use that never was.
func (m *lossModel) namedIn(answer string) map[keyVersion][]string {
	// Every node is up and was stopped in good order, so nothing may excuse an omission.
	if strings.Contains(answer, "may be incomplete") {
		m.t.Fatalf("the answer reports a gap:\n%s", answer)
	}
	named := map[keyVersion][]string{}
	var subject keyVersion
	for line := range strings.Lines(answer) {
		if heading := versionHeading.FindStringSubmatch(line); heading != nil {
			subject = keyVersion{heading[2], m.number(heading[1])}
		} else if caller := callerLine.FindStringSubmatch(line); caller != nil {
			claimed := subject
			if caller[2] != "" {
				claimed.version = m.number(caller[2])
			}
			if !slices.Contains(m.users[claimed], caller[1]) {
				m.t.Fatalf("%s is named, and never used %s:\n%s", caller[1], claimed, answer)
			}
			named[subject] = append(named[subject], caller[1])
			named[subject.wholeKey()] = append(named[subject.wholeKey()], caller[1])
		}
	}
	return named
}

func (m *lossModel) note(l loss, cause string, named []string) {
	if !m.happened[l] {
		m.happened[l], m.history = true, append(m.history, pastLoss{l, cause, named})
	}
}

// afterDates puts the new losses down to their dates. Only an alert for that very loss counts as its announcement.
func (m *lossModel) afterDates(all []loss) {
	for _, l := range all {
		m.note(l, string(l.event), m.announced[l])
	}
}

// afterStep puts the new losses down to an officer's step. Only that step's own warning counts as their announcement.
func (m *lossModel) afterStep(all []loss, step, warning string) {
	named := m.namedIn(warning)
	for _, l := range all {
		m.note(l, step, named[l.keyVersion])
	}
}

// The sorts of caller that are easiest to overlook.
const (
	longSilent = "a caller who was silent for half a year"
	movedOn    = "a caller who was moved to a new version"
)

// refused checks the promise for a job whose previous call succeeded.
func (m *lossModel) refused(j *job, v keyVersion, err error) {
	at := slices.IndexFunc(m.history, func(l pastLoss) bool {
		return (l.keyVersion == v || l.keyVersion == v.wholeKey()) && j.stoppedBy(l.event)
	})
	if at < 0 {
		m.t.Fatalf("%s cannot %s with %s, and no date or retirement explains it: %v", j.caller(), j.use.name, v, err)
	}
	l := m.history[at]
	if !slices.Contains(l.named, j.caller()) {
		m.t.Fatalf("unannounced (%s): %s can no longer %s with %s; they last did on %s with version %d, and only %q were named: %v",
			l.cause, j.caller(), j.use.name, v, j.lastRun.Format(time.DateOnly), j.lastVersion, l.named, err)
	}
	m.refusals[l.cause]++
	m.refusals[j.key.kind]++
	if time.Since(j.lastRun) > 180*oneDay {
		m.refusals[longSilent]++
	}
	if !slices.Contains(m.users[v], j.caller()) {
		m.refusals[movedOn]++
	}
}

const fewestRefusals = 2

// requireCoverage fails a run that was too quiet to test the promise.
func (m *lossModel) requireCoverage() {
	wanted := append(fsm.KindNames(), longSilent, movedOn)
	for _, r := range retirements {
		wanted = append(wanted, r.cause())
	}
	m.t.Logf("%d uses of %d versions, and %d losses", m.calls, len(m.users), len(m.history))
	for _, what := range wanted {
		if m.t.Logf("%4d refusals: %s", m.refusals[what], what); m.refusals[what] < fewestRefusals {
			m.t.Errorf("too few refusals to test the promise: %s", what)
		}
	}
}
