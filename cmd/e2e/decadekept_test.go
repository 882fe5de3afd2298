package e2e_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	readAfterSignOff   = "ledger/invoices"
	readWhileScheduled = "ledger/contracts"
)

// forgottenCopy is a value under a key's first version, of which the job that signs off every quarter knows nothing.
// Its owner asks for it once and then stays away for years, so only the rule for kept versions protects it.
type forgottenCopy struct {
	*decade
	key *decadeKey

	mu        sync.Mutex // between the job and the owner; the officer works while neither does
	value     *storedValue
	signedOff time.Time // when a sign-off first covered the version
	asked     bool
	decided   bool // the officer has confirmed that the version stays
}

func (d *decade) addForgottenCopy(name string) {
	f := &forgottenCopy{decade: d, key: d.follow(name, quarter)}
	f.key.needed = 1
	f.key.keptAfterRestore = quarter + longestStep // until the job's next run
	d.copies[name] = f
	d.jobs = append(d.jobs, decadeJob{name, "ledger", f.quarterlyJob()}, decadeJob{name, "yearly", f.owner})
}

func (f *forgottenCopy) quarterlyJob() func(*client.Client) error {
	var due time.Duration
	rewrap := f.rewrapper(f.key, f.checkSignOff)
	return func(c *client.Client) (err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.clock.Ahead() < due {
			return nil
		}
		due += quarter
		if f.value == nil {
			if f.value, err = f.encrypt(c, f.key.name); err != nil {
				return err
			}
		}
		return rewrap(c)
	}
}

// checkSignOff requires that a range names the kept version as skipped, and no other.
func (f *forgottenCopy) checkSignOff(reply *vaultpb.SignOffReply) error {
	covered := slices.Contains(reply.GetVersions(), f.value.version)
	if covered && f.signedOff.IsZero() {
		f.signedOff = f.clock.Now()
	}
	if !f.decided || f.key.needed == 0 {
		return nil
	}
	if skipped := reply.GetSkipped(); covered || len(skipped) != 1 || skipped[0].GetVersion() != f.value.version {
		return fmt.Errorf("%w: a range covered %v, and skipped %v", notKept, reply.GetVersions(), skipped)
	}
	f.tally.count("sign-offs beside a kept version", 1)
	return nil
}

func (f *forgottenCopy) owner(c *client.Client) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.over && f.key.needed != 0:
		return f.readAtLast(c)
	case f.asked || f.signedOff.IsZero() || f.clock.Now().Sub(f.signedOff) < oneDay:
		return nil
	case f.key.name == readAfterSignOff:
		f.asked = true
		return f.readAll(c, []*storedValue{f.value})
	}
	reply, err := c.GetKey(f.t.Context(), &vaultpb.GetKeyRequest{Name: f.key.name})
	if err != nil || reply.GetKey().GetVersions()[0].GetState() != "destroy-scheduled" {
		return err
	}
	f.asked = true
	if _, err := f.value.intact(c); err != nil {
		f.tally.count("reads refused during a waiting period, as planned", 1)
	}
	return nil
}

func (f *forgottenCopy) readAtLast(c *client.Client) error {
	if !f.decided {
		f.tally.outcome(f.key.name, fmt.Errorf("%w: no alert has named it (asked for: %t)", notKept, f.asked))
	}
	return f.readAll(c, []*storedValue{f.value})
}

// discard has the owner give the copy up. From then on, the version must be destroyed like any other.
func (f *forgottenCopy) discard() {
	owner := f.connect("yearly")
	f.tally.outcome(f.key.name, f.readAtLast(owner))
	f.desk.must(owner.Close())
	f.pass(time.Hour)
	f.awaitErasures() // or the erasure of another version changes the key, which closes the request
	f.types(finishingKept, "key sign-off --version 1 --reason discarded "+f.key.name)
	f.key.finished[f.key.needed] = f.clock.Now()
	f.key.needed = 0
}

// confirmKept follows "If a version is kept". Only the forgotten copies may need that, and each only once.
func (d *decade) confirmKept(a shownAlert) {
	for _, named := range regexp.MustCompile(`(\w+/\w+) version (\d+)`).FindAllStringSubmatch(a.What, -1) {
		name, version := named[1], named[2]
		f := d.copies[name]
		if f == nil || version != "1" || !f.asked || f.decided {
			d.tally.outcome(name, fmt.Errorf("%w: %s", needlessWarning, a.What))
			continue
		}
		d.types(confirmingKept, "key dependants "+name)
		if name == readWhileScheduled {
			d.types(confirmingKept, "key cancel-destroy --version 1 "+name)
		} else {
			d.types(confirmingKept, "key sign-off --withdraw --version 1 "+name)
		}
		f.decided = true
	}
}

// acknowledgeRead closes the event of the one planned read during a waiting period. Any other event lasts, and is a harm.
func (d *decade) acknowledgeRead(a shownAlert) {
	if strings.Contains(a.What, readWhileScheduled+" version 1,") {
		d.types(confirmingKept, "alerts --acknowledge "+a.Event)
	}
}
