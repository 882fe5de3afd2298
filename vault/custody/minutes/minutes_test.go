package minutes_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/minutes"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// written returns the minutes of a cluster's ceremony of some purpose.
func written(t testing.TB, c *vaulttest.Cluster, purpose fsm.Purpose) []byte {
	t.Helper()
	n := c.Node("n2")
	held, _ := n.Replica.State().Ceremonies().Latest(purpose)
	file, _, err := n.Minutes.Of(t.Context(), c.Admin, held.ID, "<b>Zurich</b>")
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestMinutesSayWhatHappened(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2")
	v, err := minutes.Verify(written(t, c, fsm.PurposeGenesis))
	if err != nil || len(v.Machines) != 2 || len(v.People) < 3 || v.Facts.Threshold != 2 || len(v.Steps) < 10 || len(v.PCI) == 0 || v.LogBefore == v.LogAfter {
		t.Fatalf("%+v, %v", v.Minutes, err)
	}
	for _, a := range v.PCI {
		if a.Evidence == "" {
			t.Errorf("%+v", a)
		}
	}
	var page strings.Builder
	if err := v.Page(&page); err != nil || strings.Contains(page.String(), "<b>Zurich") || !strings.Contains(page.String(), "Zurich") {
		t.Errorf("%v:\n%s", err, page.String())
	}
	if v, err := minutes.Verify(written(t, c, fsm.PurposeUnseal)); err != nil || len(v.Shares) != 4 {
		t.Errorf("two shares on two nodes: %+v, %v", v.Shares, err)
	}
	if _, _, err := c.Node("n1").Minutes.Of(t.Context(), c.Client(fsm.RoleUser, "eve"), "", ""); err == nil {
		t.Error("a user gets them")
	}
}

func TestNoLineOfMinutesCanBeChanged(t *testing.T) {
	file := written(t, vaulttest.Start(t, "n1", "n2"), fsm.PurposeGenesis)
	at := 0
	for line := range bytes.Lines(file) {
		changed := bytes.Clone(file)
		changed[at+len(line)*3/4] ^= 1
		if _, err := minutes.Verify(changed); !errors.Is(err, minutes.ErrMinutes) {
			t.Errorf("%s: %v", line, err)
		}
		at += len(line)
	}
}

// TestANodeInventsNothingThatCustodiansSign: its own signature is good.
func TestANodeInventsNothingThatCustodiansSign(t *testing.T) {
	n := vaulttest.Start(t).Node("n1")
	for want, lie := range map[string]func(*fsm.Ceremony){
		"has not acknowledged": func(c *fsm.Ceremony) { deal := *c.Deal; deal.Transcript[0] ^= 1; c.Deal = &deal },
		"the outcome":          func(c *fsm.Ceremony) { c.Phase += " " },
		"the purpose":          func(c *fsm.Ceremony) { c.Purpose += " " },
		"for another ceremony": func(c *fsm.Ceremony) { c.Purpose = fsm.PurposeRotation },
		"other things":         func(c *fsm.Ceremony) { c.Roster.Threshold = 3 },
	} {
		held, _ := n.Replica.State().Ceremonies().Latest(fsm.PurposeGenesis)
		lie(&held)
		file, err := minutes.Writer{Node: "n1", Identity: n.Token.Identity()}.Write(n.Replica.State(), held)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := minutes.Verify(file); !errors.Is(err, minutes.ErrMinutes) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func FuzzVerify(f *testing.F) {
	f.Add(written(f, vaulttest.Start(f, "n1", "n2"), fsm.PurposeGenesis))
	f.Add([]byte(`{"minutes":{"conclave_minutes":1}}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		v, err := minutes.Verify(file)
		if err == nil {
			err = v.Page(io.Discard)
		}
		if err != nil && !errors.Is(err, minutes.ErrMinutes) {
			t.Fatal(err)
		}
	})
}

// TestMinutesOfAnEarlierDayVerify: people keep them for years.
func TestMinutesOfAnEarlierDayVerify(t *testing.T) {
	file, err := os.ReadFile("testdata/change-custodians.json")
	if err != nil {
		t.Fatal(err)
	}
	if v, err := minutes.Verify(file); err != nil || !v.Vouched() || len(v.Exceptions) == 0 {
		t.Errorf("%+v, %v", v.Exceptions, err)
	}
}
