package uses_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func bobMay(action fsm.Action, scope fsm.Scope) fsm.Rule {
	return fsm.Rule{Who: "bob", Actions: []string{string(action)}, Scope: scope}
}

func adding(rules ...fsm.Rule) (change fsm.ChangeGrants) {
	for _, r := range rules {
		change.Add = append(change.Add, fsm.Grant{Rule: r})
	}
	return change
}

// recordSignature writes a use from 10.1.0.1 into the log of n1.
func (w cluster) recordSignature(who fsm.Who, key fsm.KeyName, at time.Time) {
	w.t.Helper()
	n := w.Node("n1")
	s := n.Control.State()
	_, err := n.Uses.Log().Append(w.t.Context(), &usage.Entry{
		Time: at, KeyID: string(s.KeyRecord(key).ID), Key: string(key), Version: 1, Action: string(fsm.OpSign),
		Principal: string(who.Actor(s.ClusterID())), Address: "10.1.0.1:1", Outcome: usage.Done,
	})
	w.must(err)
}

func (w cluster) previewPage(token string) uses.PreviewPage {
	w.t.Helper()
	page, err := w.Node("n1").Uses.Preview(w.t.Context(), w.Admin, uses.UseFilter{}, nil, token)
	w.must(err)
	return page
}

// wantRefused checks that a dry run has one line with so many uses, whose reason ends as given, or no line for 0 uses.
func (w cluster) wantRefused(change fsm.ChangeGrants, count uint64, reason string) {
	w.t.Helper()
	command := func(*fsm.State) (fsm.Command, error) { return change, nil }
	page, err := w.Node("n1").Uses.Preview(w.t.Context(), w.Admin, uses.UseFilter{}, command, "")
	w.must(err)
	wrong := func(l uses.UseLine) bool { return l.Count != count || !strings.HasSuffix(l.Refused, reason) }
	if len(page.Lines) != int(min(count, 1)) || slices.ContainsFunc(page.Lines, wrong) {
		w.t.Errorf("got %+v, want %d uses refused for %q", page.Lines, count, reason)
	}
}

func TestADryRunDoubtsConditionsThatTheSummaryLacks(t *testing.T) {
	w := cluster{vaulttest.Start(t, "n1"), t}
	w.create(w.Node("n1"), "pay/a", hsm.Ed25519)
	w.Client(fsm.RoleUser, "bob")
	plain := bobMay(fsm.OpSign, "pay")
	w.Propose(adding(plain))
	midnight := time.Now().Truncate(24 * time.Hour)
	for _, hour := range []time.Duration{1, 12, 23} {
		w.recordSignature("bob", "pay/a", midnight.Add(hour*time.Hour))
	}
	with := func(conditions fsm.Rule) fsm.Rule {
		conditions.Who = plain.Who
		conditions.Actions = plain.Actions
		conditions.Scope = plain.Scope
		return conditions
	}
	notByDay := with(fsm.Rule{Deny: true, Hours: "08:00-18:00"})
	w.wantRefused(adding(notByDay), 1, notByDay.ID()) // the log is short and complete

	w.ArchiveUses()
	w.wantRefused(adding(notByDay), 3, "depends on the time")
	w.wantRefused(adding(with(fsm.Rule{Deny: true, Factor: true})), 3, "depends on the second factor")
	w.wantRefused(adding(with(fsm.Rule{Deny: true, Factor: true, From: []string{"10.2.0.0/16"}})), 0, "")
	notFromThere := with(fsm.Rule{Deny: true, From: []string{"10.1.0.0/16"}})
	w.wantRefused(adding(notFromThere), 3, notFromThere.ID())

	narrow := with(fsm.Rule{Factor: true, Hours: "08:00-18:00"})
	narrowing := adding(narrow)
	narrowing.Remove = []fsm.Rule{plain}
	w.wantRefused(narrowing, 3, "depends on the time and the second factor")
	w.Propose(narrowing)
	if used := w.previewPage("").Grants; !slices.Equal(used, []string{narrow.ID()}) {
		t.Errorf("the used grants are %v", used)
	}
	w.wantRefused(fsm.ChangeGrants{Remove: []fsm.Rule{narrow}}, 3, "no grant")
	w.wantRefused(adding(with(fsm.Rule{Factor: true})), 0, "")
}

func TestAVerificationUsesAGrant(t *testing.T) {
	w := cluster{vaulttest.Start(t, "n1"), t}
	n := w.Node("n1")
	w.create(n, "pay/a", hsm.Ed25519)
	bob := w.Client(fsm.RoleUser, "bob")
	rule := bobMay(fsm.OpVerify, fsm.ScopeOfClass(fsm.ClassStandard))
	w.Propose(adding(rule))
	input := hsm.SignInput{Message: []byte("hello")}
	signed, err := n.Crypto.Sign(t.Context(), w.Admin, "pay/a", 0, input)
	w.must(err)
	_, _, err = n.Crypto.Verify(t.Context(), bob, "pay/a", 0, input, signed.Bytes)
	w.must(err)
	w.wantRefused(fsm.ChangeGrants{Remove: []fsm.Rule{rule}}, 1, "no grant")
	rule.Deny = true
	rule.Factor = true
	w.wantRefused(adding(rule), 1, "the second factor") // the log is read too, and has no verifications
}

func TestPagesHaveEachUseOnceAndAnOverflowConcernsOneKey(t *testing.T) {
	w := cluster{vaulttest.Start(t, "n1"), t}
	w.Client(fsm.RoleUser, "bob")
	const keys = 6
	for i := range keys {
		name := fsm.KeyName(fmt.Sprint("pay/", i))
		w.create(w.Node("n1"), name, hsm.Ed25519)
		for caller := range usage.MaxLines {
			w.recordSignature(fsm.Who(fmt.Sprint("till", caller)), name, time.Now())
		}
	}
	w.recordSignature("bob", "pay/0", time.Now().Add(-time.Hour))
	crowded := bobMay(fsm.OpSign, "pay/0")
	w.Propose(adding(crowded, bobMay(fsm.OpSign, "pay/1")))
	w.ArchiveUses()

	first := w.previewPage("")
	if len(first.Gaps) != 1 || first.Gaps[0].Key != "pay/0" || !slices.Equal(first.UnknownGrants, []string{crowded.ID()}) {
		t.Errorf("gaps %v, unknown grants %v", first.Gaps, first.UnknownGrants)
	}
	second := w.previewPage(first.Next)
	if lines := len(first.Lines) + len(second.Lines); lines != keys*usage.MaxLines || second.Next != "" {
		t.Errorf("%d lines, and the token %q", lines, second.Next)
	}
	one, err := w.Node("n1").Uses.Preview(t.Context(), w.Admin, uses.UseFilter{Prefix: "pay/5"}, nil, "")
	if err != nil || len(one.Lines) != usage.MaxLines {
		t.Errorf("a prefix has %d lines: %v", len(one.Lines), err)
	}
	for _, token := range []string{"keys=", "keys=0,a", "keys=9999999,a", "nonsense"} {
		_, err := w.Node("n1").Uses.Preview(t.Context(), w.Admin, uses.UseFilter{}, nil, token)
		if !errors.Is(err, control.ErrInvalid) {
			t.Errorf("the token %q: %v", token, err)
		}
	}
	if old := w.previewPage("n1:0"); old.FromSummary || len(old.Unanswered) == 0 {
		t.Errorf("with a position in the usage logs: %+v", old)
	}
}
