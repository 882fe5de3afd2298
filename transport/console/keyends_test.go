package console_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// endingKeys makes two unused keys whose first versions end in three days. Only the key "rotating" gets a successor.
func endingKeys(t *testing.T) *transporttest.Cluster {
	const day = 24 * time.Hour
	c := transporttest.Start(t, "n1")
	class, _ := c.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name = "brief"
	class.OriginatorPeriod = 3 * day
	class.RecipientPeriod = 10 * day
	c.Propose(fsm.CreateClass{Class: class})
	for _, name := range []string{"stopping", "rotating"} {
		must(c.Client(nil).CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm", Class: "brief"}))
	}
	c.Propose(fsm.UpdateKey{Name: "rotating", RotateEvery: new(2 * day)})
	return c
}

func TestAKeyThatStopsSoonIsNotGreen(t *testing.T) {
	c := endingKeys(t)
	v := loggedIn(t, c, c.Issue(fsm.RoleUser, "lena", time.Hour, 0))
	allow(t, c, &vaultpb.Grant{Who: "lena", Path: "*", Actions: []string{"operator"}})
	const green = `badge good">in use`
	for _, page := range []string{"key?name=", "keys?q="} {
		if strings.Contains(v.get(page+"stopping").says("stops in 3 days").body, green) {
			t.Errorf("%s shows a key that stops in green", page)
		}
		if !strings.Contains(v.get(page+"rotating").says("!stops in").body, green) {
			t.Errorf("%s does not show a key that rotates in green", page)
		}
	}
	v.get("key?name=stopping").says("no version takes over", "conclave help key-stopped")

	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, lists := req.(*vaultpb.ListCalendarRequest); lists {
			return nil, kind.New(kind.Denied, "refused by the test", nil)
		}
		return handle(ctx, req)
	})
	v, _, _ = locally(t, c, c.AdminCertificate)
	v.get("key?name=stopping").says("dates not checked", "Deactivation in 3 days")
}

func TestTheCalendarColoursOnlyWhatNeedsAPerson(t *testing.T) {
	c := endingKeys(t)
	v := loggedIn(t, c, c.AdminCertificate)
	coloured := func() int { return strings.Count(v.body, "badge warn") + strings.Count(v.body, "badge bad") }
	work := strings.Count(v.get("calendar?work=on&days=14").says("stopping", "!rotating").body, "<li>")
	if coloured() != work {
		t.Errorf("%d of the %d dates that need work are coloured", coloured(), work)
	}
	v.get("calendar").says("rotating", "automatic", "unused")
	if coloured() != work || strings.Contains(v.body, "badge good") {
		t.Errorf("a date that needs no work is coloured:\n%s", v.body)
	}
}
