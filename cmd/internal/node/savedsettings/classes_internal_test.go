package savedsettings

import (
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// fill gives every text the value "marker", and every list and map one item.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"marker": "marker"}))
	case reflect.String:
		v.SetString("marker")
	default:
	}
}

func TestEverySettingHasAClass(t *testing.T) {
	var c config.Config
	fill(reflect.ValueOf(&c).Elem())
	unused := maps.Clone(classes)
	walk(reflect.ValueOf(c), "", "", func(row, name string, _ reflect.Value) {
		class, found := classes[row]
		if !found {
			t.Errorf("add %s to classes.go: is it restored, only shown, a secret, or different on every machine?", row)
		}
		if class == restored && row != name {
			t.Errorf("%s is in a list, to which a restore cannot add", row)
		}
		delete(unused, row)
	})
	for row := range unused {
		t.Errorf("%s has a class, and is not a setting", row)
	}
}

// The rule here is independent of the table, so that it also finds a row with the wrong class.
func TestURLsCommandsAndEnvironmentsAreNotSaved(t *testing.T) {
	var c config.Config
	fill(reflect.ValueOf(&c).Elem())
	saved := Of(c)
	for _, risky := range []string{"url", "endpoint", "command", ".write", ".read", "environment", "parameters", "token_file", "].key"} {
		found := false
		for name, value := range saved {
			if strings.Contains(name, risky) {
				found = true
				if value != withheld {
					t.Errorf("%s is saved as %s", name, value)
				}
			}
		}
		if !found {
			t.Errorf("the backup does not say that %s was set", risky)
		}
	}
}
