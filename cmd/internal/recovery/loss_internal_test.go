package recovery

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
)

func TestAFolderThatHangsStopsNoRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, mounted := t.TempDir(), make(chan struct{})
		defer close(mounted)
		// While this call hangs, so does every call of package stall in that folder.
		if err := stall.Within(t.Context(), dir, answerTime, func() error { <-mounted; return nil }); !errors.Is(err, stall.ErrHung) {
			t.Fatal(err)
		}
		var told NotCompared
		c := comparison{tell: func(e Event) { told, _ = e.(NotCompared) }}
		reason, err := c.judge(t.Context(), []string{dir}, "a fire", false)
		if reason != "a fire" || err != nil || told.Path != dir || !errors.Is(told.Err, stall.ErrHung) {
			t.Errorf("%q, %v, %+v", reason, err, told)
		}
	})
}

func TestALaterEpochIsLaterWithFewerEvents(t *testing.T) {
	for reaches, refused := range map[Position]bool{{1, 900}: false, {2, 50}: false, {2, 51}: true, {3, 10}: true} {
		c := comparison{from: Position{2, 50}}
		c.add(Evidence{Path: "a.backup", Reaches: reaches, HasState: true})
		if _, err := c.judge(t.Context(), nil, "a fire", false); errors.Is(err, ErrLoss) != refused {
			t.Errorf("%s: %v", reaches, err)
		}
	}
}

func TestALongReasonCannotHideTheLoss(t *testing.T) {
	c := comparison{}
	c.add(Evidence{Reaches: Position{1, 1}})
	_, err := c.judge(t.Context(), nil, strings.Repeat("x", fsm.MaxReason), true)
	if err == nil || !strings.Contains(err.Error(), "shorten --reason") {
		t.Error(err)
	}
}
