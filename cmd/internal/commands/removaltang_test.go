package commands_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestARemovalWarnsOfDisksOnceATangKeyWasUsed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	c := transporttest.Start(t, "n1", "n2", "n3", "n4", "n5")
	admin := environment(t, c)
	succeeds(t, admin, "tang", "create", "db1")
	if got := run(admin, nil, "node", "remove", "n4"); got.code != 0 || strings.Contains(got.stderr, "Tang") {
		t.Errorf("before any use: %+v", got)
	}
	if _, err := c.Client(nil).GetTangAdvertisement(t.Context(), &vaultpb.GetTangAdvertisementRequest{Name: "tang/db1"}); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) { // a node reports a use a moment later
		if strings.Contains(succeeds(t, admin, "key", "show", "tang/db1/advertisement", "-o", "json"), `"last_used_at":"`) {
			break
		} else if time.Now().After(deadline) {
			t.Fatal("the use was not reported")
		}
	}
	got := run(admin, nil, "node", "remove", "n3")
	warning, _, _ := strings.Cut(got.stderr, "no longer a member")
	_, section, _ := strings.Cut(warning, "clevis luks edit -c: conclave help ")
	section, _, _ = strings.Cut(section, "\n")
	if page, found := manual.OpenSection(section); got.code != 0 || !found || !strings.Contains(page.Markdown(), "clevis luks edit") {
		t.Errorf("after a binding: %+v", got)
	}
}
