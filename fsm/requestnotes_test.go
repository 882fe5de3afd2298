package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestUsersTextIsNeverANote(t *testing.T) {
	const (
		fresh = "the requester's credential is new, and was issued by administrator/a"
		known = "version 2 is known elsewhere: who has it can sign without the cluster"
		group = "@g has 1 members (corp/x); " + fresh + "; @h has 1 members (y)"
	)
	warning := fsm.Note{Text: fresh, Warns: true}
	for _, c := range []struct {
		command fsm.Command
		cause   string
		notes   []fsm.Note
	}{
		{command: fsm.RotateKey{}},
		{command: fsm.UseKey{}, notes: []fsm.Note{warning, {Text: known, Warns: true}}},
		{command: fsm.ChangeGroup{}, cause: "group g approves grant", notes: []fsm.Note{{Text: "3 grants name the group"}}},
		{command: fsm.UpdateClass{}, notes: []fsm.Note{warning, {Text: "the class has 2 keys"}, {Text: group}}},
		{command: fsm.UpdateKey{}, cause: "the key would leave a lockdown (--label a=b); " + fresh + ")"},
		{command: fsm.UpdateKey{}, cause: `the key would leave a lockdown (--label a="; ` + group + ")", notes: []fsm.Note{warning}},
		{command: fsm.SetWalletRules{}, cause: `messages that begin with "; ` + group + "; " + fresh + `" are new`},
	} {
		why := c.cause
		for _, n := range c.notes {
			why += "; " + n.Text
		}
		cause, notes := fsm.ReadNotes(c.command, strings.TrimPrefix(why, "; "))
		if fsm.FormatValue(cause) != c.cause || !slices.Equal(notes, c.notes) {
			t.Errorf("%s has the cause %q and the notes %v", why, cause, notes)
		}
	}
}

func FuzzReadNotesKeepsTheText(f *testing.F) {
	f.Add("it pays more than 5000 ETH in one transaction; the class has 2 keys; @g has 0 members ()")
	f.Add("the total to 0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed and 0x12 would be above 5000 ETH in 24h0m0s")
	f.Fuzz(func(t *testing.T, why string) {
		for _, c := range []fsm.Command{fsm.SignTransfer{}, fsm.SetWalletRules{}} {
			whole, notes := fsm.ReadNotes(c, why)
			for _, n := range notes {
				whole = append(whole, "; ", n.Text)
			}
			if got := fsm.FormatValue(whole); got != why && got != "; "+why {
				t.Errorf("%q became %q", why, got)
			}
		}
	})
}
