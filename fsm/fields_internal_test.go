package fsm

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"
)

// Lists of fields that the compiler does not know. Whoever adds a field reads here what else it needs.

// some puts anything but zero into a value.
func some(v reflect.Value) {
	if !v.CanSet() { // unexported: tests of this package may
		v = reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint8, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		some(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		some(v.Index(0))
	case reflect.Array:
		some(v.Index(0))
	case reflect.Struct:
		for i := range v.NumField() {
			some(v.Field(i))
		}
	default:
		panic("a field of kind " + v.Kind().String() + ": teach some what to put there")
	}
}

// TestEveryFieldOfAClassIsAControl: only controls are compared when a class is changed, and so only they open a barrier and need a reason.
func TestEveryFieldOfAClassIsAControl(t *testing.T) {
	others := []string{"Name", "Description", "LeaseDuration", "CreatedAt", "Revision"} // LeaseDuration follows from Lease
	for f := range reflect.TypeFor[Class]().Fields() {
		var is Class
		some(reflect.ValueOf(&is).Elem().FieldByIndex(f.Index))
		told := named(func(c Control) bool { return c.value(is) != c.value(Class{}) })
		for _, name := range told {
			c := ControlNamed(name)
			if c.field().Name != f.Name || c.IsPeriod() != (f.Type == reflect.TypeFor[time.Duration]()) {
				t.Errorf("the control %s reads %s, but does not have that field's name and type", name, f.Name)
			}
		}
		if (len(told) == 0) != slices.Contains(others, f.Name) {
			t.Errorf("%s is the controls %q: it needs a row in controls, or stands among the others here", f.Name, told)
		}
	}
}

// TestSnapshotsHaveEveryFieldOfTheState: a node that is restored from a snapshot without one goes another way at the next entry.
func TestSnapshotsHaveEveryFieldOfTheState(t *testing.T) {
	derived := []string{"drained", "wrapped", "access", "byName", "form", "parts", "digestOnce", "copying", "digest", "windows",
		"heldDestructions", "silence", "sampled", "rehearsed", "holding", "damage", "masterSum", "unsummed", "scratchFrame", "servingSince",
		"latestReports"}
	written := func(s *State) []byte {
		var b bytes.Buffer
		if err := s.WriteSnapshot(&b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	empty := written(newState())
	trees := []reflect.Type{reflect.TypeFor[tombstones](), reflect.TypeFor[requests](), reflect.TypeFor[useTable]()}
	for i := range reflect.TypeFor[State]().NumField() {
		f := reflect.TypeFor[State]().Field(i)
		if f.Type.Kind() == reflect.Interface || slices.Contains(trees, f.Type) || slices.Contains(derived, f.Name) {
			continue // the trees: one that is missing in kinds is nil, and the first use of it panics
		}
		s := newState()
		some(reflect.ValueOf(s).Elem().Field(i))
		if bytes.Equal(written(s), empty) {
			t.Errorf("%s is in no snapshot: it needs a place in header and State.header, or follows from the rest and stands among the derived here", f.Name)
		}
	}
}

// TestEveryFieldOfAnUpdateIsJudged: what takes something away must be known as that, or a restore forgets it.
func TestEveryFieldOfAnUpdateIsJudged(t *testing.T) {
	soon, often := Time(1000), time.Minute
	takes := map[string]UpdateKey{
		"SetLabels":    {SetLabels: []Label{{Name: UsersLabel, Value: "bob"}}},
		"RemoveLabels": {RemoveLabels: []string{UsersLabel}}, "DeactivateAt": {DeactivateAt: &soon}, "ActivateAt": {Version: 2, ActivateAt: &soon},
		"NeverExportable": {NeverExportable: true}, "RotateEvery": {RotateEvery: &often},
	}
	others := []string{"Name", "Revision", "Description", "Purpose", "Owner", "AddLinks", "RemoveLinks", "Version", "Primary", "LogValues"}
	k := &Key{
		Name: "k", Primary: 1, Labels: []Label{{Name: UsersLabel, Value: "ann,bob"}}, RotateEvery: time.Hour,
		Versions: []KeyVersion{{Version: 1, State: StateActive}, {Version: 2, State: StatePreActive, Dates: &Dates{ActivateAt: 10}}},
	}
	for f := range reflect.TypeFor[UpdateKey]().Fields() {
		c, restricts := takes[f.Name]
		if restricts == slices.Contains(others, f.Name) {
			t.Errorf("%s: can it take a right away? Then UpdateKey.takes must say so, and it needs an example here; else it stands among the others", f.Name)
		}
		if restricts && len(c.takes(k)) == 0 {
			t.Errorf("%s takes a right away, and UpdateKey.takes does not know", f.Name)
		}
	}
	for f := range reflect.TypeFor[ForeignAuthority]().Fields() {
		var a ForeignAuthority
		some(reflect.ValueOf(&a).Elem().FieldByIndex(f.Index))
		if same := a.sameRule(ForeignAuthority{}); same != slices.Contains([]string{"Name", "Since", "Denied", "By", "With", "Outdated"}, f.Name) {
			t.Errorf("ForeignAuthority.%s: the same rule is %t", f.Name, same)
		}
	}
}

// TestEverythingInTheStateIsJudgedForGraces: what a decryption may come to depend on must be compared by graceWatch, or its restriction is acknowledged while a lost node decrypts.
func TestEverythingInTheStateIsJudgedForGraces(t *testing.T) {
	compared := "nodes certificates foreign keys tombstones tainted classes grants groups factors SealedAt Epoch Hold Lockdowns"
	// No decryption under a grace reads these, or they follow from the others, or no restriction changes them. Such keys have no usage limits and need no approvals.
	others := `applied now cluster lastBarrier restriction leftAvailable drained wrapped tree tokens identities byName names barriers requests perClass lostTaints schedule uses worn ledger
		silence heldDestructions latestReports sampled rehearsed marks holding damage masterSum unsummed scratchFrame servingSince
		grantChanges access changeRequests issuers issued issuedEnds issuedCounts people graces held former rosters master ceremonies form parts digestOnce copying digest
		ID Dev FeatureLevel Authority CreatedAt MasterGeneration GossipKnown GossipSince Former Begun Unaccounted
		Kept Approvals Moved ErasedAt HeldForgotten Floor Lease
		objects uniqueFolders misuses decoys credentialUses passkeys PasskeyAddress Retirements EndedRetirements
		Migration mounts wallets spends withdrawals allowances windows addressLists listed`
	for _, of := range []reflect.Type{reflect.TypeFor[State](), reflect.TypeFor[Cluster]()} {
		for f := range of.Fields() {
			if !slices.Contains(strings.Fields(compared+" "+others), f.Name) {
				t.Errorf("%s: can a restriction of it forbid a decryption? Then graceWatch must compare it; else it stands among the others here", f.Name)
			}
		}
	}
}

// A misspelt name, or a form of a form, would escape the deny rules for the action.
func TestAFormIsGrantedAsAnActionThatGrantsCanName(t *testing.T) {
	for d := range Deeds() {
		if as := d.grantedAs.Deed(); d.grantedAs != itself && (!as.Grantable() || as.grantedAs != itself) {
			t.Errorf("%s is granted as %s, which no grant can name", d.Action, d.grantedAs)
		}
	}
}
