package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// harm is a measure of the decade whose target is zero.
type harm string

const (
	dataLost        harm = "stored data lost"
	revokedAccepted harm = "revoked certificates accepted"
	validRejected   harm = "valid signatures, tokens and certificates rejected"
	callRefused     harm = "calls refused"
	notRotated      harm = "keys not rotated"
	notDestroyed    harm = "finished versions not destroyed"
	notKept         harm = "needed versions not kept or not reported"
	wrongState      harm = "first versions in the wrong state at the end"
	staysTrusted    harm = "old issuing keys still trusted"
	// The officer has no remedy for ordinary keys, intermediate CAs or renewable credentials, so work for those counts here too.
	needlessWarning harm = "warnings without a remedy, or that their remedy did not clear"
)

var harms = []harm{
	dataLost, revokedAccepted, validRejected, callRefused, notRotated, notDestroyed, notKept, wrongState, staysTrusted,
	needlessWarning,
}

func (h harm) Error() string { return string(h) }

// chore is a kind of work for which people type commands. The performance page says why each needs a person.
type chore string

const (
	settingUp     chore = "setting up the applications"
	renewing      chore = "people's renewals"
	drilling      chore = "custodians' drills"
	reviewing     chore = "reviews of grants"
	fixedSecrets  chore = "credentials of MariaDB and a KMIP appliance"
	replacingRoot chore = "replacing the root CA"
	replacingNode chore = "replacing nodes"
	switchingOn   chore = "starting after the month off"
	restoring     chore = "the restore"
	releasing     chore = "releasing wallets after the restore"
	takingOver    chore = "taking over CA renewals after the restore"

	grantingSignOff chore = "granting sign-off to a job"
	confirmingKept  chore = "confirming that kept versions stay"
	finishingKept   chore = "signing off a kept version"
	pinning         chore = "moving a pinned key to its class"
	movingCAs       chore = "moving intermediates to the new root"
)

// decadeTally counts harms instead of stopping at the first, so that one run shows all of them.
type decadeTally struct {
	t     *testing.T
	clock *harness.Clock
	begun time.Time

	mu     sync.Mutex
	harms  map[harm]int
	counts map[string]int
}

func newDecadeTally(t *testing.T, clock *harness.Clock) *decadeTally {
	return &decadeTally{t: t, clock: clock, begun: time.Now(), harms: map[harm]int{}, counts: map[string]int{}}
}

func (y *decadeTally) log(what string) {
	y.t.Logf("day %d (%s): %s", y.clock.Ahead()/oneDay, time.Since(y.begun).Round(time.Second), what)
}

func (y *decadeTally) outcome(subject string, err error) {
	const shown = 12 // of each harm
	if err == nil {
		return
	}
	h, named := errors.AsType[harm](err)
	if !named {
		h = callRefused
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	y.t.Fail()
	y.harms[h]++
	if y.harms[h] <= shown {
		y.log(fmt.Sprintf("FAILED: %s: %v", subject, err))
	}
}

func (y *decadeTally) count(what string, n int) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.counts[what] += n
}

func (y *decadeTally) typed(why chore, commands int) { y.count("commands: "+string(why), commands) }

// openedShare counts a command for which a custodian takes out their identity file.
func (y *decadeTally) openedShare(why chore) {
	y.typed(why, 1)
	y.count("openings of shares: "+string(why), 1)
}

func (y *decadeTally) report() {
	table := "the result\n"
	for _, h := range harms {
		table += fmt.Sprintf("%8d  %s\n", y.harms[h], h)
	}
	for _, what := range slices.Sorted(maps.Keys(y.counts)) {
		table += fmt.Sprintf("%8d  %s\n", y.counts[what], what)
	}
	y.log(table)
}
