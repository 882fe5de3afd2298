package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// names is the wire format, written out: nodes of two versions talk, so a name never changes and is never used again.
var names = map[string]error{
	"invalid": ErrInvalid, "not-leader": ErrNotLeader, "outcome-unknown": ErrOutcomeUnknown, "unavailable": ErrUnavailable,
	"ceremony": ErrCeremony, "no-ceremony": ErrNoCeremony, "share": ErrShare, "uninitialised": ErrUninitialised, "sealed": hsm.ErrSealed,
	"unauthenticated": policy.ErrUnauthenticated, "denied": policy.ErrDenied, "reconnect": policy.ErrReconnect, "not-found": guard.ErrNotFound, "token": ErrToken, "clock": ErrClock,
	"deadline": context.DeadlineExceeded, "canceled": context.Canceled,
	"input": hsm.ErrInput, "unsupported": hsm.ErrUnsupported, "key-state": guard.ErrKeyState, "needs-approval": guard.ErrNeedsApproval,
	"disk": ErrDisk, "no-lease": guard.ErrNoLease, "fenced": guard.ErrFenced, "cannot-ask": guard.ErrUnavailable, "import-keys": ErrImportKeys, "not-enrolled": ErrNotEnrolled,
	"bug": ErrBug, "material": hsm.ErrMaterial, "wrapped-key": hsm.ErrWrappedKey, "integrity": hsm.ErrIntegrity,
	"wrong-key": guard.ErrWrongKey, "device": hsm.ErrDevice, "device-closed": hsm.ErrClosed, "dropped": hsm.ErrHandle, "usage-full": usage.ErrFull, "not-forwarded": guard.ErrNotForwarded,

	"state-damaged": fsm.ErrDamaged, "level-too-low": ErrLevelTooLow,
}

// generalisations are the named errors that are special cases of another named error.
var generalisations = map[string]string{"material": "wrapped-key", "integrity": "device"}

// nothing is a question without fields.
var nothing = []byte{0xa0}

// sent is err as the node that asked gets it.
func sent(t *testing.T, err error) error {
	t.Helper()
	_, got := Open[string](func() ([]byte, error) {
		return Serve(nothing, func(struct{}) (string, error) { return "an answer", err })
	})
	return got
}

func TestNamedErrorsKeepTheirMeaningBetweenNodes(t *testing.T) {
	for _, n := range named {
		if _, known := names[n.name]; !known && n.name != unnamed {
			t.Errorf("this test does not know the name %q", n.name)
		}
	}
	for name, sentinel := range names {
		t.Run(name, func(t *testing.T) {
			err := fmt.Errorf("node n2: %w: because", sentinel)
			if f := toFault(err); f.Name != name || f.Message != err.Error() {
				t.Errorf("on the wire it is %+v", f)
			}
			got := sent(t, err)
			if got == nil || got.Error() != err.Error() {
				t.Errorf("the text became %v", got)
			}
			for other, target := range names {
				if is := errors.Is(got, target); is != (other == name || other == generalisations[name]) {
					t.Errorf("it is %q: %v", target, is)
				}
			}
		})
	}
}

func TestABusyDeviceCrossesNodesUnderAnOldName(t *testing.T) {
	if got := sent(t, hsm.ErrBusy); !errors.Is(got, hsm.ErrBusy) || RetryOf(got) != NotNow || toFault(got).Name != "device" {
		t.Errorf("it became %+v", toFault(got))
	}
	if got := sent(t, hsm.ErrDevice); errors.Is(got, hsm.ErrBusy) || RetryOf(got) != NotThisKey {
		t.Errorf("another failure became %+v", toFault(got))
	}
}

func TestARefusalCrossesNodes(t *testing.T) {
	for code := fsm.CodeInvalid; code <= fsm.CodeUnsupported; code++ {
		want := &Refused{Code: code, Message: "key \"a\" is \u00e4 <b>"}
		var got *Refused
		if err := sent(t, fmt.Errorf("reporting: %w", want)); !errors.As(err, &got) || *got != *want {
			t.Errorf("%v became %v", want, err)
		}
	}
}

func TestAPendingBarrierCrossesNodes(t *testing.T) {
	want := &PendingError{Index: 1 << 60, Pending: []fsm.NodeID{"n2", "n3"}}
	var got *PendingError
	if err := sent(t, fmt.Errorf("waiting: %w", want)); !errors.As(err, &got) {
		t.Fatalf("it became %v", err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestAnUnnamedErrorIsNoOther: what has no name must not gain a meaning on the way; nor what a newer node names.
func TestAnUnnamedErrorIsNoOther(t *testing.T) {
	newer, err := Encode(answer{Fault: &fault{Name: "melted", Message: "of the future"}})
	if err != nil {
		t.Fatal(err)
	}
	_, future := Open[string](func() ([]byte, error) { return newer, nil })
	for _, got := range []error{sent(t, errors.New("disk on fire")), sent(t, usage.ErrClosed), future} {
		if got == nil || !strings.HasPrefix(got.Error(), "another node failed: ") {
			t.Errorf("it became %v", got)
		}
		for name, target := range names {
			if errors.Is(got, target) {
				t.Errorf("%v is %s", got, name)
			}
		}
	}
}

func TestAnAnswerCrossesNodes(t *testing.T) {
	type body struct {
		Data []byte
		N    uint64
	}
	want := body{[]byte{0, 255}, 1<<64 - 1}
	got, err := Open[body](func() ([]byte, error) { return Serve(nothing, func(struct{}) (body, error) { return want, nil }) })
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("%v\n%s", err, diff)
	}
}

// TestWhatIsNoAnswerIsAnError: whatever a node sends back, it is an answer of the right form or an error.
func TestWhatIsNoAnswerIsAnError(t *testing.T) {
	for _, raw := range []string{
		"", "\xf6", "\xa0", "\x80", "{}", "\xff", // null, an empty map, an empty list, JSON, a break
		"\xa1\x64body\x64text", "\xa1\x64body\x07", "\xa1\x64body", "\xa1\x64body\xa1\x61N\x64text", // of another type, or cut
		"\xa1\x64body\x9a\xff\xff\xff\xff", strings.Repeat("\x81", 1000), // longer and deeper than any answer
	} {
		got, err := Open[struct{ N int }](func() ([]byte, error) { return []byte(raw), nil })
		if err == nil {
			t.Errorf("%q was read as %+v", raw, got)
		}
	}
	down := errors.New("down")
	if _, err := Open[int](func() ([]byte, error) { return nil, down }); !errors.Is(err, down) {
		t.Errorf("a call that failed: %v", err)
	}
}

func TestAMalformedQuestionIsAFault(t *testing.T) {
	for _, raw := range []string{"", "{", "\xa1\x61n\x65seven"} {
		_, err := Open[int](func() ([]byte, error) {
			return Serve([]byte(raw), func(struct {
				N int `cbor:"n"`
			}) (int, error) {
				t.Errorf("%q was handled", raw)
				return 0, nil
			})
		})
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%q: %v", raw, err)
		}
	}
}

func TestRefusedIsNilWhenOK(t *testing.T) {
	if err := Refusal(fsm.Result{Code: fsm.CodeOK, Index: 7}); err != nil {
		t.Errorf("%v", err)
	}
	var got *Refused
	if err := Refusal(fsm.Result{Code: fsm.CodeState, Message: "why"}); !errors.As(err, &got) || got.Code != fsm.CodeState || err.Error() != "why" {
		t.Errorf("%v", err)
	}
}
