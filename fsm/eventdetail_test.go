package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

// misleading are texts that a user could type, and that the program writes itself somewhere.
var misleading = []string{
	"end of the period", "superseded", "users=eve", "first_at=2020-01-01T00:00:00.000Z", "never_exportable", "descriptor=fixed",
	`" changed="owner`, `o'neil`, `\`, `\'`, "a,b,c", "größer",
}

func FuzzDetailsRoundTrip(f *testing.F) {
	for i, text := range misleading {
		f.Add(text, strings.Join(misleading[:i], " "))
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if got := fsm.ReadDetail(b).String(); strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(b, " ", "") {
			t.Errorf("%q is written back as %q", b, got)
		}
		detail := fmt.Sprintf("alone name=%q users=%s,%s at=%s", a, fsm.Quoted(a), fsm.Quoted(b), opening)
		fields := fsm.ReadDetail(detail)
		if len(fields) != 4 || !fields.Has("alone") || fields.Get("name") != a || fields.String() != detail {
			t.Errorf("%s is read as %#v", detail, fields)
		}
		if at, err := fields.Time("at"); err != nil || at != opening || !slices.Equal(fields.Find("users").Items, []string{a, b}) {
			t.Errorf("%s is read as %#v: %v", detail, fields, err)
		}
	})
}

func TestQuotesInAWalletsHistoryAreLiteral(t *testing.T) {
	e := fsm.Event{Subject: fsm.WalletSubject("hot"), Detail: `withdrawal='a pay=1,ETH,0x1 for="b"' first_at=` + opening.String()}
	got, want := fsm.ParseSignedTransaction(e), []fsm.SignedPayment{{Amount: "1", Asset: "ETH", To: "0x1", Withdrawal: `"b"'`}}
	if got.Withdrawal != "'a" || !slices.Equal(got.Payments, want) || e.SignedAt() != opening {
		t.Errorf("%+v at %s", got, e.SignedAt())
	}
}

func TestANodeIsStolenAlsoInTheEventThatARestoreRepeats(t *testing.T) {
	e := fsm.Event{Action: fsm.ActionOf(fsm.RemoveNode{}), Subject: "node/n3", Detail: "stolen first_at=" + opening.String()}
	if node, stolen := e.StolenNode(); !stolen || node != "n3" {
		t.Errorf("%q, %t", node, stolen)
	}
}

// Two clusters get the same commands with different wording. All that is concluded from their states and events must be equal.
func TestWordingChangesNoResult(t *testing.T) {
	r := seed.Rand(t)
	neutral, worded := newStage(t), newStage(t)
	for _, s := range []*stage{neutral, worded} {
		first := s.init(true)
		first.FeatureLevel = fsm.FeatureLevel
		s.must(first)
		s.genesis(2, "ada", "bo", "cy")
	}
	texts := slices.Clone(misleading)
	for i := range 20 {
		texts = append(texts, fmt.Sprint(i, " ", misleading[r.IntN(len(misleading))], " ", misleading[r.IntN(len(misleading))]))
	}
	for i, text := range texts {
		actions := []fsm.Action{fsm.ActionSuspend, fsm.ActionResume, fsm.ActionDeactivate, fsm.ActionDestroy, fsm.ActionCancelDestroy}
		if i >= len(misleading) {
			r.Shuffle(len(actions), func(a, b int) { actions[a], actions[b] = actions[b], actions[a] })
		}
		name := fsm.KeyName(fmt.Sprint("k", i))
		if want, got := neutral.conclusions(name, string(name), actions), worded.conclusions(name, text, actions); got != want {
			t.Errorf("with the text %q:\n%s\nwith a neutral text:\n%s", text, got, want)
		}
	}
}

// conclusions uses a text as a name, a label, a description and a reason, and describes the results without it.
func (s *stage) conclusions(name fsm.KeyName, text string, actions []fsm.Action) string {
	s.must(aesKey(string(name), fsm.DerivationNone))
	commands := []fsm.Command{
		newObject("object "+string(name), fsm.Attribute{Name: fsm.AttributeName, Type: 7, Value: []byte(text)}),
		fsm.UpdateKey{Name: name, Description: &text, SetLabels: []fsm.Label{{Name: "note", Value: text}}, LogValues: true},
	}
	for _, action := range actions {
		commands = append(commands, fsm.ChangeKey{Name: name, Action: action, Reason: text})
	}
	var lines []string
	for _, c := range commands {
		result, events := s.apply(c)
		if result.Code != fsm.CodeOK && result.Code != fsm.CodeState {
			s.t.Fatalf("%+v: %s", c, result.Message)
		}
		lines = append(lines, fmt.Sprint(result.Code, s.losses(name)))
		for _, e := range events {
			lines = append(lines, fmt.Sprint(e.Action, len(e.Fields()), e.Urgency(), e.AddsIrreplaceableData(), s.m.State().AddsAccess(e)))
		}
	}
	return strings.Join(lines, "\n")
}
