package fsm

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// keyOfKind is an active, exportable key with the marks of a row.
func keyOfKind(kind *KeyKind) *Key {
	m := kind.Marks
	k := &Key{
		Name: "k", Class: "c", Algorithm: "aes-256-gcm", Primary: 1, PublicOnly: m.PublicOnly, Derivation: m.Derivation, Issues: m.Issues,
		Versions: []KeyVersion{{Version: 1, State: StateActive, Exportable: true, ActivatedAt: 1}},
	}
	if m.Object {
		k.Object = &Object{}
	}
	if m.Wallet {
		k.Wallet = "ethereum"
	}
	if m.Tang {
		k.Tang = &Tang{}
	}
	if m.TangSigner {
		k.Algorithm = tangSignerAlgorithm
	}
	return k
}

// A field that makes another kind of key, and is not among the marks, would give that key everything that an ordinary one allows.
func TestEveryFieldOfAKeyIsAMarkOrASetting(t *testing.T) {
	settings := strings.Fields(`ID Name Algorithm Class Owner Labels CreatedAt Primary NeverExportable RotateEvery Versions Revision Barrier
		Metadata ReleasedAt HeldAt FirstOwner NoRotation Copies Renewal Move`)
	for field := range reflect.TypeFor[Key]().Fields() {
		if slices.Contains(settings, field.Name) {
			continue
		}
		var k Key
		switch v := reflect.ValueOf(&k).Elem().FieldByName(field.Name); v.Kind() {
		case reflect.Pointer:
			v.Set(reflect.New(field.Type.Elem()))
		case reflect.String:
			v.SetString("x509")
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Uint8:
			v.SetUint(1)
		default:
		}
		if kind := k.Kind(); kind.Name == "ordinary" || !kind.Known() {
			t.Errorf("a key with %s is %s: give its kind a row in keykind.go, or list the field here as a setting", field.Name, kind.Noun)
		}
	}
}

func TestEveryRowIsWhole(t *testing.T) {
	for kind := range KeyKinds() {
		if got := keyOfKind(kind).Kind(); got != kind || KindNamed(kind.Name) != kind {
			t.Errorf("%s: its marks lead to %s, or its name to another row", kind.Name, got.Name)
		}
		if kind.Noun == "" || len(kind.Uses) == 0 || len(kind.Remedies) == 0 {
			t.Errorf("%s needs a noun, a use and a remedy", kind.Name)
		}
		if slices.ContainsFunc(kind.Uses, func(a Action) bool { return !a.Deed().Uses() }) ||
			slices.ContainsFunc(kind.Commands, func(a Action) bool { return !a.Deed().Writes() }) {
			t.Errorf("%s lists a use or a command that is none", kind.Name)
		}
	}
}

func TestAKindAllowsOnlyItsUses(t *testing.T) {
	s := newState()
	s.cluster.FeatureLevel = strictKindLevel
	s.classes.Set("c", &Class{Name: "c", Export: true})
	for kind := range KeyKinds() {
		for d := range Deeds() {
			k := keyOfKind(kind)
			if d.Action == OpSignRescue {
				k.Versions[0].State = StateDeactivated
			}
			if p := s.Permit(d.Action, k, k.Versions[0], ""); p.Allowed != slices.Contains(kind.Uses, d.Action) {
				t.Errorf("%s, %s: %+v", kind.Name, d.Action, p)
			}
		}
	}
	mixed := keyOfKind(KindNamed("convergent"))
	mixed.Issues = IssuesSSH
	for d := range Deeds() {
		if s.Permit(d.Action, mixed, mixed.Versions[0], "").Allowed {
			t.Errorf("a key without a row allows %s", d.Action)
		}
	}
	if err := mixed.checkKind(Material{}); !errors.Is(err, ErrInvalid) {
		t.Errorf("a key without a row can be created: %v", err)
	}
}

// Levels 1 and 2 left it to the algorithm that a CA does not encrypt, and their entries must replay.
func TestEarlierLevelsRefuseNoMoreThanTheyDid(t *testing.T) {
	s := newState()
	s.classes.Set("c", &Class{Name: "c"})
	for level, allowed := range map[uint32]bool{1: true, 2: true, 3: false} {
		s.cluster.FeatureLevel = level
		for name, op := range map[string]Action{"x509-ca": OpEncrypt, "derived": OpSign} {
			k := keyOfKind(KindNamed(name))
			if p := s.Permit(op, k, k.Versions[0], ""); p.Allowed != allowed {
				t.Errorf("level %d, %s, %s: %+v", level, name, op, p)
			}
		}
	}
}

func TestAKindDecidesAboutDatesAndExports(t *testing.T) {
	class := &Class{Name: "c", OriginatorPeriod: time.Hour, RecipientPeriod: time.Hour}
	for kind := range KeyKinds() {
		k := keyOfKind(kind)
		if ends := len(k.duesIn(class)) > 0; ends != kind.ClassPeriods {
			t.Errorf("%s: its class gives it dates: %t", kind.Name, ends)
		}
		if err := k.checkKind(Material{Exportable: true}); (err == nil) != kind.Allows(OpExport) {
			t.Errorf("%s, exportable: %v", kind.Name, err)
		}
		k.RotateEvery = time.Hour
		if err := k.checkKind(Material{}); (err == nil) != (kind.Rotation == RotatesByTime) {
			t.Errorf("%s, with a rotation period: %v", kind.Name, err)
		}
	}
}

func TestAControlIsEitherScheduledOrSaidToBeSkipped(t *testing.T) {
	class, s := &Class{Name: "c", RotateEvery: time.Hour, OriginatorPeriod: time.Hour, RecipientPeriod: time.Hour}, newState()
	s.classes.Set("c", class)
	for kind := range KeyKinds() {
		for _, algorithm := range []string{"aes-256-gcm", "hmac-sha256", "ecdsa-p256"} {
			k, times := keyOfKind(kind), map[string]int{}
			k.Algorithm, k.Versions[0].Imported = algorithm, true
			if !s.Schedule().Calendar(k).NextRotation.IsZero() {
				times["rotate_every"]++
			}
			for _, l := range s.Schedule().Losses(k, 1) {
				times[l.Kind.controlName()]++
			}
			for _, c := range k.SkippedControls(class) {
				if c.Why != "" {
					times[c.Control]++
				}
			}
			if times["rotate_every"] != 1 || times["originator_period"] != 1 || times["recipient_period"] != 1 {
				t.Errorf("%s, %s: %v", kind.Name, algorithm, times)
			}
		}
	}
}
