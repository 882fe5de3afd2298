package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestARequestKeepsBoundedWarnings(t *testing.T) {
	x := newExchange(t, depositRules()).raised()
	c, long := deposit("a", "46"), slices.Repeat([]string{strings.Repeat("€", 200)}, 20)
	x.must(fsm.RaiseFeatureLevel{Level: 4, Nodes: x.levels(4)})
	c.Warn(long)
	before := len(x.m.State().Approvals().Requests())
	x.expect(c, fsm.CodeNeedsApproval, "above 45")
	x.expect(deposit("a", "46"), fsm.CodeNeedsApproval, "above 45")
	opened := x.m.State().Approvals().Requests()[before:]
	if want := slices.Repeat([]string{strings.Repeat("€", 170)}, 8); len(opened) != 1 || !slices.Equal(opened[0].Warnings, want) {
		t.Errorf("want one request with the first transaction's warnings, got %+v", opened)
	}
}
