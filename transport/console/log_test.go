package console_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheLogSaysWhoGotAccess(t *testing.T) {
	const rules = 55 // more than a page
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	c.Issue(fsm.RoleUser, "barred", time.Hour, 0)
	for i := range rules {
		path := fmt.Sprint("pay", i)
		must(admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
			{Who: "kim", Actions: []string{"key.decrypt"}, Path: path},
			{Who: "barred", Actions: []string{"key.decrypt"}, Path: path, Deny: true},
		}}))
	}
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("log").says("kim granted decrypt on pay54", "barred denied decrypt on pay54")
	v.get("log?about=kim&all=on").says("these 50 events", "!barred", "!does not verify")
	v.follow("Earlier events").says("kim valid until", "!barred")
	v.get("log.csv?about=kim").says("name=kim", "!barred")
	if leaves := v.collect("log?about=kim", eventRow); len(leaves) != rules+1 || len(slices.Compact(leaves)) != rules+1 {
		t.Errorf("the pages have the events %v", leaves)
	}
}

func TestTheLogSaysWhatChangedWithoutANewState(t *testing.T) {
	c := endingKeys(t)
	at := time.Now().Add(time.Hour)
	c.Propose(fsm.UpdateKey{Name: "stopping", DeactivateAt: new(fsm.TimeOf(at))})
	c.Issue(fsm.RoleUser, "till", time.Hour, 0)
	must(c.Client(nil).ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "shop", Add: []string{"till"}}))
	must(c.Client(nil).ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "shop", Remove: []string{"till"}}))
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("log").says("deactivate at " + at.UTC().Format("2006-01-02 15:04"))
	v.get("log?action=group.change").says("no longer member", "till removed", "!→")
}
