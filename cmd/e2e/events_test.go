package e2e_test

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// awaitEvent waits until the administrator sees an event, whose id the manual then calls EVENT.
func (p *troupe) awaitEvent(name string) {
	p.Helper()
	listed := regexp.MustCompile(`(?s): ` + name + `,.*?--acknowledge (\w+)`)
	eventually(p.T, 30*time.Second, "the event "+name, func() error {
		o := p.who("").run(p, "alerts")
		found := listed.FindStringSubmatch(o.out)
		if found == nil {
			return errors.New(o.String())
		}
		p.words["EVENT"] = found[1]
		return nil
	})
}

// hasNoEvent looks through a new auditor, from whom none is hidden.
func (p *troupe) hasNoEvent() {
	p.Helper()
	p.who("").ok(p, "client-cert", "issue", "--role", "auditor", "--name", "lookout")
	if o := p.who("lookout").run(p, "alerts"); o.code != 0 && o.code != 11 || o.has("--acknowledge") == nil {
		p.Errorf("the examples have left an event: %s", o)
	}
}

// TestDecoy runs the examples of the page on alerts.
func TestDecoy(t *testing.T) {
	t.Parallel()
	p, b := newTroupe(t, dev(t)), manualtest.Excerpt(t, "monitoring.md#alerts", "key create", "")
	p.sees(b, "key update", `^decoy +(yes|true)$`)
	p.until(b, "alerts")
	p.awaitEvent("decoy-touched")
	p.sees(b, "alerts", `intruder tried key.get with key payments/master, from 127`,
		`next: conclave client-cert revoke --role user --name intruder`)
	p.until(b, "")
	p.hasNoEvent()
}
