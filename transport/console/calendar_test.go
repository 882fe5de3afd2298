package console_test

import (
	"fmt"
	"html"
	"regexp"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

func TestTheCalendarPage(t *testing.T) {
	const day = 24 * time.Hour
	c := transporttest.Start(t, "n1", "n2", "n3")
	kim := c.Issue(fsm.RoleUser, "kim", 2*day, 88*day)
	c.APIToken(fsm.RoleUser, "shop", 200*day, warrant.Terms{TTL: 200 * day})
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("calendar").says("kim", "warning: clients-ending", "The holder runs: conclave client-cert renew", "!shop", "!leaves out")
	v.get("calendar?days=365").says("conclave token create --role user --name shop --ttl 200d")
	v.get("calendar?days=365&alert=clients-ending").says("kim", "Show all dates", "!shop")
	v.get("calendar?alert=keys-ending").says("No date matches")
	v.get("calendar?alert=none").says("There is no alert")
	v.get("calendar?days=0").says("must be a number of days")
	loggedIn(t, c, kim).get("calendar?days=365").says("1 date on this page", "that you may not read", "!shop")

	for i := range 60 {
		c.Issue(fsm.RoleUser, fmt.Sprint("app-", i), 100*day, 0)
	}
	v.get("calendar?days=365").says("more follow", "!shop")
	next := regexp.MustCompile(`href="/console/([^"]+)">Next page`).FindStringSubmatch(v.body)
	if next == nil {
		t.Fatal("there is no link to the next page")
	}
	v.get(html.UnescapeString(next[1])).says("shop", "!kim", "!more follow")

	c.Down("n3")
	v.get("calendar").says("leaves out the dates of node n3")
}
