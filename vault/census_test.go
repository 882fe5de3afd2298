package vault_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestWhoCanNoticesAnExpiryInAnIdleCluster(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	c.Issue(fsm.RoleUser, "till", 10*time.Minute, 0)
	rule := fsm.Rule{Who: "till", Actions: []string{"key.sign"}, Scope: "pay"}
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule, ReviewAfter: time.Hour}}})
	for after, want := range map[time.Duration]string{0: "yes", 20 * time.Minute: "no"} {
		caller := c.Admin
		caller.Call.At = fsm.TimeOf(time.Now().Add(after))
		all, _, err := c.Node("n1").Access.WhoCan(t.Context(), caller, "sign", "pay")
		if err != nil || !slices.ContainsFunc(all, func(h access.Holder) bool { return h.Who == "till" && h.May == want }) {
			t.Errorf("after %s: %v, %v", after, all, err)
		}
	}
}
