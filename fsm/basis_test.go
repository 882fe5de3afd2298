package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) raiseTo(level uint32) {
	for s.m.State().FeatureLevel() < level {
		s.must(fsm.RaiseFeatureLevel{Level: s.m.State().FeatureLevel() + 1, Nodes: s.levels(level)})
	}
}

// lockdownBoard has the key k, whose destruction needs approval, and a class without it that can only be changed with approval.
func lockdownBoard(t *testing.T, level uint32) (board, map[string]fsm.Command) {
	b := newBoard(t)
	b.raiseTo(level)
	class, _ := b.m.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.Approvals = "root", []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 2, Groups: []string{"officers"}}}
	b.must(fsm.CreateClass{Class: class})
	for _, name := range []string{"a", "b", "root"} {
		k := fsm.CreateKey{ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "ed25519", Material: ownMaterial(name)}
		if k.Labels = []fsm.Label{site(name).Label}; name == "root" {
			k.Class = name
		}
		b.must(k)
	}
	class.Approvals = nil
	return b, map[string]fsm.Command{"a key": destroyK, "a class": fsm.UpdateClass{Class: class}}
}

func approvers(b board, of string) []caller {
	if of == "a class" {
		return []caller{b.olga, b.omar, custodian("bo")}
	}
	return []caller{b.olga, b.omar}
}

func site(name string) fsm.Selector { return fsm.Selector{Label: fsm.Label{Name: "site", Value: name}} }

func TestALockdownElsewhereLeavesRequestsOpen(t *testing.T) {
	for _, opened := range []uint32{2, 3} {
		for _, of := range []string{"a key", "a class"} {
			for _, before := range []string{"none", "one that stays", "one that was lifted"} {
				t.Run(fmt.Sprintf("level %d/%s/%s", opened, of, before), func(t *testing.T) {
					b, commands := lockdownBoard(t, opened)
					if before != "none" {
						b.must(fsm.StartLockdown{Selector: site("a"), Reason: "a drill"})
					}
					if before == "one that was lifted" {
						b.approved(fsm.LiftLockdown{Selector: site("a")}, custodian("bo"))
					}
					b.approve(b.asks(commands[of]), approvers(b, of)...)
					b.raiseTo(3)
					if opened == 3 || of == "a key" || before != "one that stays" { // else approvers signed for the list of all lockdowns
						b.must(fsm.StartLockdown{Selector: site("b"), Reason: "an incident"})
					}
					b.must(commands[of])
				})
			}
		}
	}
}

func TestALockdownOfItsObjectOutdatesARequest(t *testing.T) {
	for of, selector := range map[string]fsm.Selector{"a key": {Class: fsm.ClassStandard}, "a class": site("root")} {
		for _, opened := range []uint32{2, 3} {
			b, commands := lockdownBoard(t, opened)
			b.approve(b.asks(commands[of]), approvers(b, of)...)
			b.raiseTo(3)
			b.must(fsm.StartLockdown{Selector: selector, Reason: "an incident"})
			b.expect(fsm.CodeConflict, commands[of])
		}
	}
}

// Entries of level 2 must replay as they did.
func TestBelowLevel3AnyLockdownOutdatesARequest(t *testing.T) {
	b, _ := lockdownBoard(t, 2)
	b.approve(b.asks(destroyK), b.olga, b.omar)
	b.must(fsm.StartLockdown{Selector: site("b"), Reason: "an incident"})
	b.expect(fsm.CodeConflict, destroyK)
}

func TestLeavingALockdownIsNamed(t *testing.T) {
	for _, level := range []uint32{2, 3} {
		for selector, leave := range map[fsm.Selector]fsm.Command{
			{Class: "root"}: fsm.SetKeyClass{Name: "root", Class: fsm.ClassStandard},
			site("root"):    fsm.UpdateKey{Name: "root", RemoveLabels: []string{"site"}},
		} {
			b, _ := lockdownBoard(t, level)
			b.must(fsm.StartLockdown{Selector: selector, Reason: "an incident"})
			id := b.asks(leave)
			why := b.m.State().Approvals().Request(id).Why
			if b.approve(id, custodian("bo")); selector.Class != "" {
				b.approve(id, b.olga, b.omar)
			}
			_, events := b.apply(leave)
			for _, text := range []string{why, events[0].Detail} {
				if strings.Contains(text, selector.String()) != (level == 3) {
					t.Errorf("level %d, lockdown %s: %q", level, selector, text)
				}
			}
		}
	}
}
