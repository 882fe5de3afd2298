// Package legacytest gives tests a cluster that release f15aee9 wrote. cmd/e2e/migrate/testdata/fill.sh made it, and it is never
// made again.
//
// Its client certificates expire 398 days after it was made, and its scheduled destructions are due after ten years. A test that depends on
// either must set its clock.
package legacytest

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// cmd is the checkout's folder of that name. It is found from the directory of the tested package, before a test can leave it.
var cmd = func() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	// A test binary that testscript runs as a command starts outside the checkout, and never unpacks anything.
	return dir[:max(strings.LastIndex(dir, "/cmd/"), 0)] + "/cmd"
}()

// Unpack returns a temporary directory with a fresh copy of the cluster. The README in it describes the layout.
func Unpack(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	if err := unpack(filepath.Join(cmd, "internal", "recovery", "legacy", "testdata", "release-f15aee9.tar.gz"), dir); err != nil {
		t.Fatalf("unpacking the cluster of release f15aee9: %v", err)
	}
	return dir
}

func unpack(path, dir string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := extract(filepath.Join(dir, h.Name), h.FileInfo().Mode(), files); err != nil {
			return err
		}
	}
}

func extract(path string, mode os.FileMode, content io.Reader) error {
	if mode.IsDir() {
		return os.MkdirAll(path, mode.Perm())
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, mode.Perm())
}
