package objectfile

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// pykmipQuery prints the objects of a database in the format of Parse.
//
//go:embed pykmip.sql
var pykmipQuery string

// olderTables stand in for those that PyKMIP added after its first releases. They are temporary, so the database is not changed.
var olderTables = map[string]string{
	"object_groups": "id, object_group", "object_group_map": "managed_object_id, object_group_id",
	"app_specific_info": "id, application_namespace, application_data", "app_specific_info_map": "managed_object_id, app_specific_info_id",
}

// IsDatabase reports whether a file begins like an SQLite database.
func IsDatabase(file []byte) bool { return bytes.HasPrefix(file, []byte("SQLite format 3\x00")) }

// FromPyKMIP returns the objects in a database of PyKMIP's server, for Parse. It runs the program sqlite3, so that a step which
// happens once does not put an SQL engine into every node. The secrets travel through a pipe.
func FromPyKMIP(ctx context.Context, path string) ([]byte, error) {
	listed, err := query(ctx, path, "SELECT name FROM sqlite_master;")
	if err != nil {
		return nil, err
	}
	tables, script := strings.Fields(string(listed)), "PRAGMA temp_store = MEMORY;\n"
	if !slices.Contains(tables, "managed_objects") {
		return nil, errors.New("the database is not one of PyKMIP's server: it has no table managed_objects")
	}
	for name, columns := range olderTables {
		if !slices.Contains(tables, name) {
			script += fmt.Sprintf("CREATE TEMP TABLE %s (%s);\n", name, columns)
		}
	}
	return query(ctx, path, script+pykmipQuery)
}

func query(ctx context.Context, path, script string) ([]byte, error) {
	path, err := filepath.Abs(path) // so that it is taken neither for an option nor for a URI
	if err != nil {
		return nil, err
	}
	var complaint strings.Builder
	sqlite := exec.CommandContext(ctx, "sqlite3", "-batch", "-bail", "-readonly", "-init", os.DevNull, "-list", "-noheader", path)
	sqlite.Stdin, sqlite.Stderr = strings.NewReader(script), &complaint
	out, err := sqlite.Output()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil, errors.New("reading PyKMIP's database needs the program sqlite3, which is not in the PATH: install it")
	case err != nil:
		clear(out)
		return nil, fmt.Errorf("sqlite3 cannot read the database (%w): %.300s", err, strings.TrimSpace(complaint.String()))
	}
	return out, nil
}
