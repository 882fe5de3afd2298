package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// Apply reads these columns, so old entries replay only while they stay as they were released. A control of a later level
// needs no line here.
func TestReleasedControlsKeepTheirColumns(t *testing.T) {
	const released = 5
	expect := func(column string, has func(Control) bool, want string) {
		t.Helper()
		got := named(func(c Control) bool { return c.Level() <= released && has(c) })
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: got %s, want %s", column, got, want)
		}
	}
	hastens := func(a Action) func(Control) bool {
		return func(c Control) bool {
			var set Class
			some(reflect.ValueOf(&set).Elem().FieldByIndex(c.field().Index))
			if got := (Class{}).hastens(set); len(got) > 0 {
				t.Errorf("removing %s needs %s", c.Name, got)
			}
			return slices.Contains(set.hastens(Class{}), a)
		}
	}
	expect("deactivates", hastens(ActionDeactivate), "originator_period recipient_period auto_destroy")
	expect("destroys", hastens(ActionDestroy), "data_lifetime auto_destroy")
	expect("rotates", hastens(ActionOf(RotateKey{})), "rotate_every rotate_uses publish_before")
	expect("lowered with a reason", func(c Control) bool { return ReasonSufficesToLower(c.Name) },
		"originator_period recipient_period rotate_every rotate_uses certificate_life budget publish_before")
	expect("level", func(c Control) bool { return c.Level() == released }, "data_lifetime auto_destroy publish_before")
}

func TestInvalidControlsAreRefusedInTheReleasedOrder(t *testing.T) {
	var c Class
	for _, p := range slices.Backward([]struct {
		noun  string
		field *time.Duration
	}{
		{"originator period", &c.OriginatorPeriod},
		{"recipient period", &c.RecipientPeriod},
		{"rotation period", &c.RotateEvery},
		{"certificate lifetime", &c.CertificateLife},
		{"protection of versions in use", &c.ProtectInUse},
		{"data lifetime", &c.DataLifetime},
		{"time of publication", &c.PublishBefore},
		{"time before an automatic destruction", &c.AutoDestroy},
	}) {
		*p.field = -time.Second
		if err := validPeriods(c); err == nil || !strings.Contains(err.Error(), "the "+p.noun+" is -1s") {
			t.Errorf("got %v, want a refusal of the %s", err, p.noun)
		}
	}
}

func TestAScheduledStepBelongsToOneControl(t *testing.T) {
	for c := range Controls() {
		if c.due != 0 && c.due.controlName() != c.Name {
			t.Errorf("%s and %s both claim the step %s", c.Name, c.due.controlName(), c.due)
		}
	}
}

func TestAnUnknownControlIsTreatedCautiously(t *testing.T) {
	c := ControlNamed("of_a_newer_release")
	if !c.HasAny(StopsCallers) || c.HasAny(RotatesKeys) || c.IsPeriod() || ReasonSufficesToLower(c.Name) {
		t.Errorf("got %+v", c)
	}
}
