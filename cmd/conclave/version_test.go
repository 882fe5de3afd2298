package main

import (
	"os"
	"strings"
	"testing"
)

// A test binary has neither a tag nor a commit, like a build outside git.
func TestTheProgramSaysItsNumberWithoutGit(t *testing.T) {
	s := &shell{t: t, dir: t.TempDir()}
	file, err := os.ReadFile("../internal/process/version/VERSION")
	s.check(err)
	number := strings.TrimSpace(string(file))
	for line, want := range map[string]string{
		"version":         "version   " + number + "\n",
		"version -o json": `{"version":"` + number + `","commit":"","modified":false,`,
		"--version":       "conclave version " + number + "\n",
	} {
		if got := s.run(line); !strings.HasPrefix(got, want) {
			t.Errorf("conclave %s prints %q, want it to begin with %q", line, got, want)
		}
	}
}
