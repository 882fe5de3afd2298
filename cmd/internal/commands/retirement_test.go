package commands_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheRetirementOfAFolderNamesTheRaise(t *testing.T) {
	c, run := atLevel(t, fsm.RetirementLevel-1)
	c.CreateKey("pay/k", "aes-256-gcm")
	const times = "--replaced-before 1h --destroy-from 30d"
	for _, flags := range []string{times + " --yes", times + " --dry-run", "--withdraw"} {
		run("bulk sign-off --prefix pay/ "+flags, kind.ExitUnavailable, "conclave level raise 7")
	}
}

func TestAJobOpensNoRequestUnlessAllOfThemFit(t *testing.T) {
	c, run := atLevel(t, fsm.FeatureLevel)
	job := func(line string, code int, says string) string {
		t.Helper()
		return run("bulk "+line+" --yes --results "+filepath.Join(t.TempDir(), "results"), code, says)
	}
	wantOpen := func(want int) {
		t.Helper()
		if got := len(c.Node("n1").Replica.State().Approvals().Requests()); got != want {
			t.Fatalf("there are %d requests, want %d", got, want)
		}
	}
	for i := range 3 {
		c.CreateKey(fsm.KeyName(fmt.Sprint("pay/", i)), "aes-256-gcm", fsm.Label{Name: "team", Value: "pay"})
	}
	c.CreateKey("other", "aes-256-gcm")
	job("rotate --prefix pay/", 0, "3 done")
	job("sign-off --prefix pay/ --below 2", 0, "3 done")
	job("rotate --prefix pay/", 0, "3 done")
	for _, operation := range []string{"destroy", "rotate", "update"} {
		run("request require "+operation+" 1", 0, "")
	}
	const room = 2
	for i := range fsm.MaxOpenRequests - room {
		_, err := c.Client(nil).UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "other", Description: new(fmt.Sprint(i))})
		if kind.Of(err) != kind.NeedsApproval {
			t.Fatal(err)
		}
	}
	const folderCommand = "bulk sign-off --prefix pay/ --replaced-before TIME --destroy-from DATE"
	for line, fits := range map[string]bool{
		"sign-off --prefix pay/ --below 3":                       true,
		"retire --prefix pay/ --finished --destroy --reason old": true,
		"sign-off --label team=pay --below 3":                    false,
		"rotate --prefix pay/":                                   false,
		"rotate --prefix pay/ --dry-run":                         false,
		"label --prefix pay/ --set a=b":                          false,
		"set-class --prefix pay/ --to low":                       false,
	} {
		out := job(line, kind.Limit.Exit(), "would open 3 requests for approval, one for each key, and you may open only 2 more")
		if strings.Contains(out, folderCommand) != fits {
			t.Errorf("%s: %s", line, out)
		}
		wantOpen(fsm.MaxOpenRequests - room)
	}
	job("retire --prefix pay/ --finished --reason old", 0, "3 done") // no rule covers a deactivation

	// A request that the job would open again counts only once.
	for range 2 {
		job("rotate --prefix pay/0", kind.ExitApproval, "1 waiting")
		job("rotate --prefix pay/1", kind.ExitApproval, "1 waiting")
		wantOpen(fsm.MaxOpenRequests)
	}
}
