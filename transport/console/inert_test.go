package console_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestUsersTextCannotReorderAPage(t *testing.T) {
	const hostile, shown = "pay\u202eroll", "pay\ufffdroll"
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{
		Name: "k", Algorithm: "aes-256-gcm", Description: "about " + hostile, Labels: []*vaultpb.Label{{Name: "team", Value: hostile}},
	}))
	v := loggedIn(t, c, c.AdminCertificate)
	suspend := &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "because " + hostile}
	must(admin.ChangeKey(t.Context(), suspend))
	v.get("key?name=k").says("about "+shown, "team="+shown, "because "+shown)
	for _, page := range []string{"", "keys", "key?name=k", "log", "keys?q=" + url.QueryEscape(hostile)} {
		if strings.Contains(v.get(page).body, hostile) {
			t.Errorf("page %q has a bidirectional override", page)
		}
	}
}
