package migrate

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

func TestReservedNamesAreRenamed(t *testing.T) {
	keys := []fsm.Key{{Name: "conclave/a"}, {Name: "conclave/b"}, {Name: "migrated/conclave/b"}, {Name: "conclave"}}
	renames := renameReserved(keys)
	want := []fsm.Key{
		{Name: "migrated/conclave/a"}, {Name: "migrated/migrated/conclave/b"}, {Name: "migrated/conclave/b"}, {Name: "conclave"},
	}
	if diff := cmp.Diff(want, keys); diff != "" || len(renames) != 2 {
		t.Errorf("%q\n%s", renames, diff)
	}
}
