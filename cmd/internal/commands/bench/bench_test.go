package bench

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// call runs the command, and returns what it wrote.
func call(t *testing.T, args ...string) (out, progress bytes.Buffer, err error) {
	t.Helper()
	root := cli.Root(cli.Deps{
		Stdin: strings.NewReader(""), Stdout: &out, Stderr: &progress, Getenv: func(string) string { return "" },
		Commands: func(env *cli.Env) []*cobra.Command { return []*cobra.Command{Command(env)} },
	})
	root.SetArgs(append([]string{"bench"}, args...))
	err = root.ExecuteContext(t.Context())
	return out, progress, err
}

// TestMeasuresEveryAlgorithm: each row has figures that came from somewhere, and nothing stays in the temporary folder.
func TestMeasuresEveryAlgorithm(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Setenv("TMPDIR", t.TempDir())
	out, progress, err := call(t, "hsm", "--time", "50ms", "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var r Report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Model != "conclave soft token" || len(r.Algorithms) == 0 || strings.Count(progress.String(), "\n") != len(r.Algorithms) {
		t.Errorf("%+v, progress:\n%s", r, &progress)
	}
	for _, a := range r.Algorithms {
		if a.Missing == "" && (a.Token <= 0 || a.Wall <= 0 || a.Open <= 0 || a.Evict <= 0 || a.Memory < 0 || a.Operation == "") {
			t.Errorf("no figures: %+v", a)
		}
		if a.Missing == "" && (a.Bare <= 0 || a.Ratio <= 0) {
			t.Errorf("nothing beside %s", a.Algorithm)
		}
	}
	if left, err := filepath.Glob(filepath.Join(os.TempDir(), "*")); err != nil || len(left) != 0 {
		t.Errorf("left behind: %q, %v", left, err)
	}
}

func TestTable(t *testing.T) {
	text := Report{Model: "m", Algorithms: []Row{
		{Algorithm: "a", Operation: "sign", Token: 90, Wall: 1.25, Open: 3, Bare: 100, Ratio: 0.9},
		{Algorithm: "b", Operation: "mac", Token: 90, Wall: 1, Open: 3}, {Algorithm: "c", Missing: "no CKM_C"},
	}}.text()
	for _, want := range []string{"a          sign       90", "0.90", "no CKM_C"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestRefusals(t *testing.T) {
	for want, args := range map[string][]string{
		"use soft or softhsm": {"hsm", "--hsm", "card"}, "use 50ms": {"hsm", "--time", "1ms"}, "to 10m0s": {"hsm", "--time", "1h"},
		"/nowhere.so": {"hsm", "--hsm", "softhsm", "--softhsm-module", "/nowhere.so", "--time", "50ms"},
	} {
		if _, _, err := call(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
}

func TestIdleTimeNeverMakesACostNegative(t *testing.T) {
	for _, c := range []struct {
		idle float64
		want time.Duration
		done bool
	}{
		{0.25, 250 * time.Millisecond, true},
		{0.5, 500 * time.Millisecond, false},
		{0.75, 500 * time.Millisecond, false},
	} {
		l := &load{wall: time.Second, cpu: 500 * time.Millisecond}
		if done := l.discount(c.idle); done != c.done || l.cpu != c.want {
			t.Errorf("idle share %v: %v is left, subtracted: %t; want %v, %t", c.idle, l.cpu, done, c.want, c.done)
		}
	}
}
