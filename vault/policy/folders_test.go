package policy_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const (
	fetchOnly      = string(fsm.OpFetch)
	fetchAndCreate = fetchOnly + "," + string(fsm.ActionCreateObject)
)

func (c live) grantAs(t *testing.T, by policy.Principal, rules ...fsm.Rule) error {
	var change access.Change
	for _, r := range rules {
		change.Add = append(change.Add, fsm.Grant{Rule: r})
	}
	_, _, err := c.Node("n1").Access.ChangeGrants(t.Context(), by, vaulttest.Request(), change)
	return err
}

func TestAClientsOwnFolderRanksFirst(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	ana := c.Client(fsm.RoleUser, "ana")
	ben := c.Client(fsm.RoleUser, "ben")
	if err := c.grantAs(t, c.Admin, rule("ana", "security-officer", "*"), rule("ben", "security-officer", "*")); err != nil {
		t.Fatal(err)
	}
	type grant struct {
		by      policy.Principal
		actions string
		on      fsm.Scope
	}
	for name, row := range map[string]struct {
		grants []grant
		want   string
	}{
		"none":      {nil, "[[kmip/none]]"},
		"replica":   {[]grant{{ana, fetchAndCreate, "a"}, {c.Admin, fetchOnly, "b"}}, "[[b] [a]]"},
		"delegated": {[]grant{{ben, fetchOnly, "b"}, {ana, fetchAndCreate, "a"}}, "[[b] [a]]"},
		"signer":    {[]grant{{ana, "sign", "a"}, {ben, fetchOnly, "b"}, {ana, fetchOnly, "a"}}, "[[b] [a]]"},
		"moved":     {[]grant{{ben, fetchOnly, "kept"}, {ana, fetchOnly, "a"}, {ben, fetchAndCreate, "new"}}, "[[new] [kept] [a]]"},
		"left":      {[]grant{{c.Admin, fetchOnly, "kmip/left"}, {c.Admin, fetchAndCreate, "new"}}, "[[new] [kmip/left]]"},
		"default":   {[]grant{{c.Admin, fetchAndCreate, "a"}, {ben, fetchAndCreate, "kmip/default"}}, "[[kmip/default] [a]]"},
		"equal":     {[]grant{{c.Admin, fetchAndCreate, "b"}, {c.Admin, fetchAndCreate, "a"}}, "[[a b]]"},
		"wide":      {[]grant{{c.Admin, fetchAndCreate, "*"}, {ana, fetchAndCreate, "a"}}, "[[kmip/wide] [a]]"},
		"placed":    {[]grant{{c.Admin, fetchAndCreate, "*"}, {c.Admin, fetchAndCreate, "a"}}, "[[a]]"},
	} {
		client := c.Client(fsm.RoleUser, name)
		for _, g := range row.grants {
			if err := c.grantAs(t, g.by, rule(fsm.Who(name), g.actions, g.on)); err != nil {
				t.Fatal(err)
			}
		}
		for _, action := range []fsm.Action{fsm.OpFetch, fsm.ReadKey} {
			if got := fmt.Sprint(policy.RankedFolders(c.state(), client, action)); got != row.want {
				t.Errorf("%s, for %s: got %s, want %s", name, action, got, row.want)
			}
		}
	}
}
