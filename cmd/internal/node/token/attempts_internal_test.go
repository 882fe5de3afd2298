package token

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

// machine is a node whose device counts logins and shows no flags.
type machine struct {
	*testing.T
	cfg     config.Config
	mounted bool
	writes  int64
	logins  atomic.Int32
}

func newMachine(t *testing.T) *machine {
	dir := t.TempDir()
	t.Setenv("TMPDIR", t.TempDir())
	m := &machine{T: t, cfg: config.Config{DataDir: filepath.Join(dir, "data")}}
	m.cfg.HSM.PIN.File = filepath.Join(dir, "pin")
	m.edit()
	return m
}

func (m *machine) must(err error) {
	if m.Helper(); err != nil {
		m.Fatal(err)
	}
}

// edit writes the PIN file in place.
func (m *machine) edit() { m.write(m.cfg.HSM.PIN.File, 0o600) }

// replace puts a new file in its place.
func (m *machine) replace(mode fs.FileMode) {
	m.write(m.cfg.HSM.PIN.File+".new", mode)
	m.must(os.Rename(m.cfg.HSM.PIN.File+".new", m.cfg.HSM.PIN.File))
}

func (m *machine) write(path string, mode fs.FileMode) {
	m.writes++
	m.must(errors.Join(os.WriteFile(path, []byte("a PIN"), mode), os.Chtimes(path, time.Time{}, time.Unix(m.writes, 0))))
}

func (m *machine) guard(server bool) attempts {
	o := newOpener(m.cfg, slog.New(slog.DiscardHandler))
	o.server = server
	file := examine(m.cfg.HSM.PIN)
	file.mounted = m.mounted
	return attempts{opener: o, module: "module", role: userPIN, file: file}
}

func (m *machine) try(server bool, answer pkcs11.Verdict) error {
	return m.guard(server).Try("token", func() (pkcs11.Verdict, error) {
		if m.logins.Add(1); answer != pkcs11.Accepted {
			return answer, hsm.ErrPIN
		}
		return answer, nil
	})
}

func (m *machine) records() []string {
	paths, err := filepath.Glob(filepath.Join(m.cfg.DataDir, "pin-attempts-*"))
	m.must(err)
	return paths
}

// crash leaves the record as it is on the disk during a login.
func (m *machine) crash() error {
	var during []byte
	err := m.guard(true).Try("token", func() (_ pkcs11.Verdict, err error) {
		m.logins.Add(1)
		during, err = os.ReadFile(m.records()[0])
		return pkcs11.Accepted, err
	})
	if err == nil {
		m.must(os.WriteFile(m.records()[0], during, 0o600))
	}
	return err
}

// TestWhenAPINIsTried reads each case as steps. A start is named by the device's answer. With "-" before it, it must not reach the device.
func TestWhenAPINIsTried(t *testing.T) {
	for name, steps := range map[string]string{
		"restarts":                        "refused -refused -refused -doctor",
		"commands":                        "doctor -doctor -refused edit accepted",
		"corrected at once":               "refused edit accepted accepted",
		"corrected by an editor":          "refused replace accepted",
		"corrected at the third attempt":  "refused -refused edit refused -refused edit accepted",
		"only its mode changes":           "refused chmod -refused",
		"a retry is for one attempt":      "refused retry refused -refused -refused retry accepted",
		"a setting that was left":         "retry accepted edit refused -refused",
		"a deleted record":                "refused delete refused -refused",
		"a mounted secret":                "mount refused -refused replace -refused replace -refused retry accepted",
		"a read-only file at each start":  "deliver refused deliver -refused deliver -refused retry accepted",
		"a read-only file is corrected":   "deliver refused -refused deliver accepted",
		"replaced at each start":          "refused replace refused replace -refused replace -refused",
		"rewritten at each start":         "refused edit refused -doctor edit -refused edit -refused",
		"replaced at each boot":           "refused -refused replace refused -refused replace -refused -refused replace -refused",
		"a crash with a new PIN":          "accepted edit crash -refused retry accepted",
		"a crash with a proven PIN":       "accepted crash accepted crash crash -refused",
		"the device's PIN was changed":    "accepted refused -refused",
		"refused when reconnecting":       "accepted reconnect -refused edit accepted",
		"an unclear answer to a new PIN":  "unclear -unclear",
		"unclear answers to a proven PIN": "accepted unclear unclear unclear accepted",
		"the device is away":              "away away away refused retry away refused -refused",
		"a damaged record":                "accepted damage -refused retry accepted",
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			answers := map[string]pkcs11.Verdict{
				"accepted": pkcs11.Accepted, "refused": pkcs11.Refused, "doctor": pkcs11.Refused, "unclear": pkcs11.Unclear, "away": pkcs11.NotChecked,
			}
			events := map[string]func(){
				"edit": m.edit, "replace": func() { m.replace(0o600) }, "deliver": func() { m.replace(0o400) },
				"mount": func() { m.mounted = true }, "retry": func() { m.cfg.HSM.PINRetry++ },
				"chmod":     func() { m.must(os.Chmod(m.cfg.HSM.PIN.File, 0o400)) },
				"delete":    func() { m.must(os.Remove(m.records()[0])) },
				"damage":    func() { m.must(os.WriteFile(m.records()[0], make([]byte, recordSize), 0o600)) },
				"reconnect": func() { m.guard(true).Refused("token") },
			}
			for i, step := range strings.Fields(steps) {
				if event := events[step]; event != nil {
					event()
					continue
				}
				start, withheld := strings.CutPrefix(step, "-")
				before := m.logins.Load()
				var err error
				if start == "crash" {
					err = m.crash()
				} else {
					err = m.try(start != "doctor", answers[start])
				}
				if tried := m.logins.Load() != before; tried == withheld || errors.Is(err, ErrNotTried) != withheld {
					t.Fatalf("step %d, %s: tried %t, %v", i+1, step, tried, err)
				}
				if withheld && !strings.Contains(err.Error(), "hsm.pin_retry") {
					t.Errorf("the error does not say how to retry: %v", err)
				}
			}
		})
	}
}

func TestProcessesThatStartTogetherMakeOneAttempt(t *testing.T) {
	m := newMachine(t)
	var starts sync.WaitGroup
	for range 8 {
		starts.Go(func() { _ = m.try(true, pkcs11.Refused) })
	}
	if starts.Wait(); m.logins.Load() != 1 {
		t.Errorf("%d attempts", m.logins.Load())
	}
}

func TestADataDirectoryThatCannotBeWritten(t *testing.T) {
	m := newMachine(t)
	m.must(os.WriteFile(m.cfg.DataDir, nil, 0o600)) // unlike a mode, this stops root too
	if err := m.try(true, pkcs11.Accepted); err == nil || m.logins.Load() != 0 || !strings.Contains(err.Error(), "cannot be recorded") {
		t.Errorf("the server made %d attempts: %v", m.logins.Load(), err)
	}
	m.must(m.try(false, pkcs11.Accepted))
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 0 {
		t.Errorf("a command with the right PIN left %v, %v", left, err)
	}
	if errors.Is(m.try(false, pkcs11.Refused), ErrNotTried) || !errors.Is(m.try(false, pkcs11.Refused), ErrNotTried) {
		t.Errorf("commands made %d attempts with a wrong PIN", m.logins.Load()-1)
	}
}

func TestAPipeNeedsARetry(t *testing.T) {
	m := newMachine(t)
	for range 3 {
		r, w, err := os.Pipe()
		m.must(err)
		fd := int(r.Fd())
		m.cfg.HSM.PIN = config.PIN{FD: &fd}
		_ = m.try(true, pkcs11.Refused)
		m.must(errors.Join(r.Close(), w.Close()))
	}
	m.cfg.HSM.PINRetry = 1
	if err := m.try(true, pkcs11.Accepted); err != nil || m.logins.Load() != 2 {
		t.Errorf("%d attempts, %v", m.logins.Load(), err)
	}
}

func TestAStampSaysNothingAboutThePIN(t *testing.T) {
	m := newMachine(t)
	before := examine(m.cfg.HSM.PIN)
	m.must(os.WriteFile(m.cfg.HSM.PIN.File, []byte("another and longer PIN"), 0o600))
	m.must(os.Chtimes(m.cfg.HSM.PIN.File, time.Time{}, time.Unix(m.writes, 0)))
	if after := examine(m.cfg.HSM.PIN); after != before || !after.known() {
		t.Errorf("the stamp was %+v, and is %+v with another content", before, after)
	}
}

func TestAForeignDataDirectoryIsLeftAlone(t *testing.T) {
	m := newMachine(t)
	m.must(os.Mkdir(m.cfg.DataDir, 0o700))
	for range 2 {
		guard := m.guard(false)
		guard.opener.foreign = true
		err := guard.Try("token", func() (pkcs11.Verdict, error) {
			m.logins.Add(1)
			return pkcs11.Refused, hsm.ErrPIN
		})
		if err == nil {
			t.Error("a wrong PIN was accepted")
		}
	}
	if n, written := m.logins.Load(), m.records(); n != 1 || len(written) > 0 {
		t.Errorf("the wrong PIN was tried %d times, and the data directory has %q", n, written)
	}
}
