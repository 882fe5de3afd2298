package alert_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// BenchmarkDates measures the alerts of a catalog in which every key is in use, and ends in 20 days. Each team has 100 keys.
func BenchmarkDates(b *testing.B) {
	const keysOfTeam = 100
	c := vaulttest.Start(b, "n1")
	app := c.Client(fsm.RoleUser, "app")
	lead := c.Client(fsm.RoleUser, "lead")
	head := c.Client(fsm.RoleUser, "head")
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{
		officerOf("lead", "teams/7"), officerOf("head", "teams"),
		{Rule: fsm.Rule{Who: "app", Actions: []string{string(fsm.RoleUser)}, Scope: "teams/7"}},
	}})
	admin := c.Admin
	team := 0
	for _, keys := range []int{10_000, 100_000} {
		for ; team*keysOfTeam < keys; team++ {
			if team%100 == 0 { // each identity's writes are limited
				c.Admin = admin // only the first can issue certificates here
				c.Admin = c.Client(fsm.RoleAdministrator, fmt.Sprint("filler-", team))
			}
			addEndingKeys(c, team, keysOfTeam)
		}
		s := c.Node("n1").Replica.State()
		walk := func() []alert.Alert {
			facts := func() alert.Facts { return alert.Facts{State: s, Now: s.Time(), Complete: true} }
			w := alert.New(alert.Config{Facts: facts, Logger: slog.New(slog.DiscardHandler)})
			w.Look(b.Context())
			return w.Raised()
		}
		b.Run(fmt.Sprintf("keys=%d/walk", keys), func(b *testing.B) {
			for b.Loop() {
				walk()
			}
		})
		raised := walk()
		for _, caller := range []struct {
			name string
			who  policy.Principal
			sees int
		}{{"administrator", admin, keys}, {"lead", lead, keysOfTeam}, {"lead-of-all", head, 1000}, {"application", app, 0}} {
			may := func(a fsm.Action) bool { return policy.Authorize(s, caller.who, a, fsm.Resource{}) == nil }
			merged := alert.Merge(map[string][]alert.Alert{"n1": raised}, nil, may)
			b.Run(fmt.Sprintf("keys=%d/%s", keys, caller.name), func(b *testing.B) {
				var got []alert.Alert
				for b.Loop() {
					got = alert.ForCaller(s, caller.who, slices.Clone(merged), raised)
				}
				if caller.sees > 0 && !strings.Contains(fmt.Sprint(got), fmt.Sprint(caller.sees, " keys are deactivated")) {
					b.Errorf("the caller should see %d keys: %v", caller.sees, got)
				}
			})
		}
	}
}

// addEndingKeys makes keys without an HSM, because they are only looked at.
func addEndingKeys(c *vaulttest.Cluster, team, keys int) {
	now := c.Node("n1").Replica.State().Time()
	uses := fsm.RecordUse{Node: "n1"}
	for i := range keys {
		id := fsm.KeyID(fmt.Sprintf("%08d-0000-4000-8000-%012d", team, i))
		c.Propose(fsm.CreateKey{
			ID: id, Name: fsm.KeyName(fmt.Sprintf("teams/%d/key-%d", team, i)), Algorithm: "aes-256-gcm", Class: fsm.ClassStandard,
			Material: fsm.Material{Generation: 1, Blob: make([]byte, 40), MAC: make([]byte, 32)}, DeactivateAt: now.Add(20 * day),
		})
		uses.Versions = append(uses.Versions, fsm.UsedVersion{Key: id, Version: 1, At: now})
	}
	c.Propose(uses)
}
