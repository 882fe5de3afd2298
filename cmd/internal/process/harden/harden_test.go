package harden

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestHolder, in a process of its own: no core dumps, no looking in, and its memory locked or a reason why not.
func TestHolder(t *testing.T) {
	if os.Getenv("HARDEN_THIS") == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^TestHolder$", "-test.v")
		cmd.Env = append(os.Environ(), "HARDEN_THIS=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	if err := Process(); err != nil {
		t.Fatal(err)
	}
	var core unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &core); err != nil || core != (unix.Rlimit{}) {
		t.Errorf("core dumps of %d bytes, %v", core.Cur, err)
	}
	if dumpable, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0); err != nil || dumpable != 0 {
		t.Errorf("dumpable %d, %v", dumpable, err)
	}
	if err := Memory(); err != nil {
		t.Logf("this system does not let the memory be locked: %v", err)
		return
	}
	held := make([]byte, 64<<20) // more than any limit that is not lifted
	for i := range held {
		held[i] = 1
	}
	status, err := os.ReadFile("/proc/self/status")
	if err != nil || !strings.Contains(string(status), "VmLck:") || strings.Contains(string(status), "VmLck:\t       0 kB") {
		t.Errorf("nothing is locked: %v", err)
	}
}

// TestWhatIsSaid: memory that is not locked is worth a word only where there is swap, and all is said in words for people.
func TestWhatIsSaid(t *testing.T) {
	denied := errors.New("denied")
	for _, c := range []struct {
		process, memory error
		swaps           []string
		says            string
	}{
		{nil, nil, []string{"/dev/sda2"}, ""},
		{nil, denied, nil, ""},
		{nil, denied, []string{"/dev/sda2"}, "sudo swapoff -a"},
		{errors.Join(denied, denied), nil, nil, "denied; denied"},
	} {
		var out strings.Builder
		say(&out, c.process, c.memory, c.swaps)
		if !strings.Contains(out.String(), c.says) || (out.Len() == 0) != (c.says == "") || strings.Count(out.String(), "\n") > 1 {
			t.Errorf("%+v: %q", c, out.String())
		}
	}
}

func TestSwaps(t *testing.T) {
	root := t.TempDir()
	if _, err := Swaps(root); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
	table := "Filename Type Size Used Priority\n/dev/zram0 partition 1 0 -2\n/swap.img file 1 0 -3\n"
	if err := errors.Join(os.Mkdir(filepath.Join(root, "proc"), 0o700), os.WriteFile(filepath.Join(root, "proc/swaps"), []byte(table), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, err := Swaps(root); err != nil || len(got) != 1 || got[0] != "/swap.img" {
		t.Errorf("%q, %v", got, err)
	}
}
