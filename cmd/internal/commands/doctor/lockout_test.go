package doctor

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/hsm/tpm"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
	"github.com/conclave-vault/conclave/hsm/tpm/tpmtest"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// earlierRelease seals under any root key.
type earlierRelease struct{ tpm.Device }

func (e earlierRelease) Seal(secret []byte) ([]byte, string, error) {
	return tpmtest.Owned(e.Path).Seal(secret)
}

func TestAKeystoreThatPowerCutsCanLockOut(t *testing.T) {
	testgate.NeedProgram(t, "swtpm")
	c := healthy(t)
	t.Chdir(t.TempDir()) // keeps the socket's path short
	stop, err := swtpm.Start(t.Context(), ".")
	must(t, err)
	defer func() { stop() }()
	socket, pin := swtpm.Socket("."), []byte("walnut gondola quartz thimble")
	c.cfg.HSM.Soft = config.Soft{Argon2: config.Argon2{Passes: 1, MemoryKiB: 64, Threads: 1}, SealedBy: config.SealingDevice{TPM: socket}}
	must(t, os.WriteFile(c.cfg.HSM.PIN.File, pin, 0o600))
	must(t, tpmtest.Owned(socket).TakeOwnership())
	is(t, c.keyProtection(), Fail, "noDA")

	must(t, os.MkdirAll(c.cfg.DataDir, 0o700))
	options := soft.Options{Argon2: c.cfg.HSM.Soft.Argon2.Cost(), Device: earlierRelease{tpm.Device{Path: socket}}}
	old, err := soft.Create(datadir.TokenPath(c.cfg.DataDir), pin, options)
	must(t, err)
	must(t, old.Close())
	var log strings.Builder
	running, err := token.Open(c.cfg, slog.New(slog.NewTextHandler(&log, nil)))
	must(t, err)
	if !strings.Contains(log.String(), "WARN") || !strings.Contains(log.String(), "temporary lockout") {
		t.Errorf("the log says: %s", &log)
	}
	for range 3 { // swtpm locks after three power cuts
		is(t, c.keyProtection(), Warn, "noDA", "temporary", "conclave hsm seal")
		stop()
		stop, err = swtpm.Start(t.Context(), ".")
		must(t, err)
	}
	is(t, c.keyProtection(), Fail, "temporary", "do not clear the TPM")

	must(t, tpmtest.Owned(socket).AddRoot(0x81000002, true))
	must(t, token.SealKeystore(t.Context(), c.cfg, running, pin))
	must(t, running.Close())
	is(t, c.keyProtection(), OK, "sealed keystore")
}
