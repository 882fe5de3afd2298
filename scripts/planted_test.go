package scripts_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// TestPlantedFaultsAreWhereTheyWere: the campaign proves itself by builds with a rule taken out (chaos.sh --planted). A rule that has moved must be noticed here, and not months later.
func TestPlantedFaultsAreWhereTheyWere(t *testing.T) {
	script, err := os.ReadFile("chaos.sh")
	if err != nil {
		t.Fatal(err)
	}
	planted := regexp.MustCompile(`(?m)^  plant (\S+) (\S+) '([^']+)'$`).FindAllSubmatch(script, -1)
	if len(planted) < 3 {
		t.Fatalf("only %d planted faults were found in chaos.sh", len(planted))
	}
	for _, p := range planted {
		file := filepath.Join("..", string(p[2]))
		was, err := os.ReadFile(file)
		if err != nil {
			t.Errorf("%s: %v", p[1], err)
			continue
		}
		if is, err := exec.Command("sed", "-E", string(p[3]), file).Output(); err != nil || bytes.Equal(is, was) {
			t.Errorf("%s: the rule is not in %s any more: %v", p[1], p[2], err)
		}
	}
}

// TestRequestIDsComeFromOnePlace: uuid.NewV7 never goes back, so after a clock that was ahead the cluster would refuse its ids for as long.
func TestRequestIDsComeFromOnePlace(t *testing.T) {
	out, err := exec.Command("git", "-C", "..", "grep", "-l", `uuid\.NewV7(`, "--", "*.go", ":!*_test.go").Output()
	if err != nil || string(out) != "vault/keys.go\n" { // ids of keys, whose time nobody checks
		t.Errorf("use warrant.NewRequestID in:\n%s%v", out, err)
	}
}
