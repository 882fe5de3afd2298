package fsm

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var freeze = flag.Uint("freeze", 0, "write the missing files that describe this feature level; see scripts/freeze.sh")

// isReleased reports whether a level is frozen. Package cmd/e2e/releases checks that each release's level has this file.
func isReleased(level uint32) bool {
	_, err := os.Stat(fmt.Sprintf("testdata/level-%d.schema", level))
	return err == nil || uint(level) == *freeze
}

const seeOpenLevel = `See "Open a feature level" in cmd/e2e/releases/README.md.`

// frozen returns the lines of a file that describes a released level. Such a file never changes: scripts/corpus.sum has its checksum.
func frozen(t *testing.T, file string, now []string) []string {
	t.Helper()
	data, err := os.ReadFile(file)
	if *freeze != 0 && errors.Is(err, fs.ErrNotExist) {
		data = []byte(strings.Join(now, ""))
		err = os.WriteFile(file, data, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return slices.Collect(strings.Lines(string(data)))
}

// schema has a line for each struct that is stored at a level: the number, name and type of each field of that level.
type schema struct {
	t     *testing.T
	level uint32
	lines map[reflect.Type]string
}

func (s schema) add(typ reflect.Type) {
	if typ == reflect.TypeFor[WithdrawIssued]() { // another name for the same struct
		typ = reflect.TypeOf(RevokeIssued(WithdrawIssued{}))
	}
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		s.add(typ.Elem())
	case reflect.Struct:
		var fields []string
		for f := range typ.Fields() {
			if fieldLevel(f) > s.level {
				s.checkLater(typ, f)
				continue
			}
			number, _, _ := strings.Cut(f.Tag.Get("cbor"), ",")
			field := number + " " + f.Name
			if !f.Anonymous {
				field += " " + strings.NewReplacer("fsm.", "", "uint8", "byte").Replace(f.Type.String())
			} else if f.Type.PkgPath() != typ.PkgPath() {
				field = number + " " + f.Type.String()
			}
			fields = append(fields, field)
			s.add(f.Type)
		}
		if len(fields) > 0 {
			s.lines[typ] = typ.Name() + ": " + strings.Join(fields, ", ") + "\n"
		}
	}
}

// checkLater checks that a field of a later level is left out of the encoding exactly when needOfValue takes it for unset.
func (s schema) checkLater(of reflect.Type, f reflect.StructField) {
	option := ",omitempty"
	if kind := f.Type.Kind(); kind == reflect.Struct || kind == reflect.Array {
		option = ",omitzero"
	}
	if !strings.HasSuffix(f.Tag.Get("cbor"), option) {
		s.t.Errorf("the cbor tag of %s.%s must end in %s, or an older build meets the field", of.Name(), f.Name, option)
	}
	if fieldLevel(f) > FeatureLevel {
		s.t.Errorf("%s.%s declares level %d, and the newest is %d", of.Name(), f.Name, fieldLevel(f), FeatureLevel)
	}
}

// mergedCauses matches the three string types of release 0.7 that FateCause has replaced. A type's name is not stored.
var mergedCauses = regexp.MustCompile(`\b(KeepCause|SignOffCause|InUse)\b`)

// An older build stops at an entry, and refuses a snapshot, with a field that it does not know.
func TestTheSchemaOfAReleasedLevelIsFrozen(t *testing.T) {
	for level := uint32(oldestLevel); isReleased(level); level++ {
		s := schema{t, level, map[reflect.Type]string{}}
		for d := range Deeds() {
			if d.Writes() && d.Level() <= level {
				s.add(reflect.TypeOf(d.command))
			}
		}
		for _, k := range kinds {
			s.add(k.row)
		}
		// The last two are not stored, but nodes send them to each other.
		for _, root := range []reflect.Type{
			reflect.TypeFor[header](), reflect.TypeFor[envelope](), reflect.TypeFor[View](), reflect.TypeFor[Calendar](),
		} {
			s.add(root)
		}
		file, lines := fmt.Sprintf("testdata/level-%d.schema", level), slices.Sorted(maps.Values(s.lines))
		released := frozen(t, file, lines)
		for i, line := range released {
			released[i] = mergedCauses.ReplaceAllString(line, "FateCause")
		}
		if diff := cmp.Diff(released, lines); diff != "" {
			t.Errorf("the stored fields differ from %s (-released +now):\n%s\nA released field keeps its number, name and type. "+
				"A new field or command must declare a level that is not released. %s", file, diff, seeOpenLevel)
		}
	}
}

// RestoreTraits are not frozen, because Apply never reads them.
const RestoreTraits = routine | incidental | ofEpoch | addsNoAccess

// What a row says decides results and events, and an older build refuses a grant that names an action which it does not know.
func TestTheActionsOfAReleasedLevelAreFrozen(t *testing.T) {
	for level := uint32(oldestLevel); isReleased(level); level++ {
		var lines []string
		for d := range Deeds() {
			if d.Level() <= level {
				lines = append(lines, fmt.Sprintf("%s: who=%d traits=%#04x approval=%q use=%d number=%d command=%T\n",
					d.Action, d.Who, uint32(d.Traits&^RestoreTraits), d.Approval, d.use, d.number, d.command))
			}
		}
		slices.Sort(lines)
		file := fmt.Sprintf("testdata/level-%d.actions", level)
		if diff := cmp.Diff(frozen(t, file, lines), lines); diff != "" {
			t.Errorf("the table of actions differs from %s (-released +now):\n%s\n"+
				"A new row must declare a level that is not released. %s", file, diff, seeOpenLevel)
		}
	}
}

// KindsAt lists the numbers of the kinds of objects that a snapshot can have at a level.
func KindsAt(level uint32) (numbers []byte) {
	for _, k := range kinds {
		if slices.ContainsFunc(reflect.VisibleFields(k.row), func(f reflect.StructField) bool { return fieldLevel(f) <= level }) {
			numbers = append(numbers, k.number)
		}
	}
	return numbers
}
