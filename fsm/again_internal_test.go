package fsm

import "testing"

// A restore finds a command in the lifecycle log exactly if it restricts or replaces, and would skip one without a replay method.
func TestEveryRestrictingCommandHasAReplay(t *testing.T) {
	logged := map[EntryType]bool{} // one type of command can be several actions
	for d := range Deeds() {
		logged[d.number] = logged[d.number] || d.Has(Restricts) || d.Has(Replaces) || (Event{Action: d.Action}).commandToReplay() != nil
	}
	for number, d := range byNumber {
		switch _, has := d.command.(replayer); {
		case logged[number] && !has:
			t.Errorf("%T restricts or replaces, but has no replay method: a restore would forget it", d.command)
		case !logged[number] && has:
			t.Errorf("%T has a replay method that no restore calls: it needs the trait Restricts or Replaces", d.command)
		}
	}
}
