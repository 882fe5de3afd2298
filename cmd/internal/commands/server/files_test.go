package server

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFilesArriveWholeOrNotAtAll(t *testing.T) {
	from, to, content := filepath.Join(t.TempDir(), "saved"), t.TempDir(), strings.Repeat("backup", 500)
	must(t, os.MkdirAll(filepath.Join(from, "sub"), 0o700))
	must(t, os.WriteFile(filepath.Join(from, "sub", "a"), []byte(content), 0o644))
	var archive bytes.Buffer
	must(t, pack(&archive, from))
	must(t, unpack(bytes.NewReader(archive.Bytes()), to))
	for _, length := range []int{0, 100, 1000} {
		if unpack(bytes.NewReader(archive.Bytes()[:length]), to) == nil {
			t.Errorf("the first %d bytes of an archive were accepted", length)
		}
	}
	got, err := os.ReadFile(filepath.Join(to, "saved", "sub", "a"))
	must(t, err)
	if left, _ := os.ReadDir(filepath.Join(to, "saved", "sub")); string(got) != content || len(left) != 1 {
		t.Errorf("the copy has %d bytes, and its directory has %v", len(got), left)
	}
	if pack(&archive, filepath.Join(from, "absent")) == nil {
		t.Error("a missing path was packed")
	}
}

func TestUnpackStaysInItsDirectory(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	must(t, os.Symlink(outside, filepath.Join(dir, "link")))
	for _, h := range []tar.Header{
		{Name: "../a"}, {Name: filepath.Join(outside, "a")}, {Name: "link/a"}, {Name: "a", Typeflag: tar.TypeSymlink, Linkname: outside},
	} {
		var archive bytes.Buffer
		must(t, tar.NewWriter(&archive).WriteHeader(&h))
		if unpack(&archive, dir) == nil {
			t.Errorf("%s was accepted", h.Name)
		}
	}
}
