package doctor

import (
	"log/slog"
	"os"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
	"github.com/conclave-vault/conclave/internal/testgate"
)

func TestATPMIsSuggested(t *testing.T) {
	c := healthy(t)
	c.root = files(t, map[string]string{"sys/class/tpm/tpm0/tpm_version_major": "1\n"})
	is(t, c.keyProtection(), OK, "PIN only")
	c.root = files(t, map[string]string{"sys/class/tpm/tpm0/tpm_version_major": "2\n"})
	is(t, c.keyProtection(), Warn, "PIN only", "hsm.soft.sealed_by.tpm")
	c.cfg.HSM.Type = config.PKCS11Type
	c.cfg.Seal = "ceremony"
	is(t, c.keyProtection(), OK, "keys in device")
	c.cfg.Seal = "peers"
	is(t, c.keyProtection(), Warn, "keys in device", "can still copy every key")
}

func TestEachStepOfSealingIsReported(t *testing.T) {
	testgate.NeedProgram(t, "swtpm")
	c, dir := healthy(t), t.TempDir()
	c.device = func(string) (uint64, error) { return 0, nil } // the PIN shares the data directory's disk
	settings := &c.cfg.HSM.Soft
	settings.Argon2 = config.Argon2{Passes: 1, MemoryKiB: 64, Threads: 1}
	withoutDevice := c.cfg
	settings.SealedBy.TPM = swtpm.Socket(dir)
	is(t, c.keyProtection(), Fail, settings.SealedBy.TPM)
	stop, err := swtpm.Start(t.Context(), dir)
	must(t, err)
	defer stop()
	is(t, c.keyProtection(), OK, "will seal")

	pin := []byte("walnut gondola quartz thimble")
	must(t, os.WriteFile(c.cfg.HSM.PIN.File, pin, 0o600))
	opened, err := token.OpenOrCreate(withoutDevice, slog.New(slog.DiscardHandler))
	must(t, err)
	is(t, c.keyProtection(), Warn, "PIN only", "conclave hsm seal")
	is(t, c.pin(), Warn)
	must(t, token.SealKeystore(t.Context(), c.cfg, opened, pin))
	is(t, c.keyProtection(), OK, "sealed keystore", "TPM 2.0")
	is(t, c.pin(), OK)

	newDir := t.TempDir()
	stopNew, err := swtpm.Start(t.Context(), newDir)
	must(t, err)
	defer stopNew()
	old := settings.SealedBy
	settings.SealedBy.TPM = swtpm.Socket(newDir)
	is(t, c.keyProtection(), Fail, "different TPM", "do not restart", "conclave hsm seal")
	settings.PreviouslySealedBy = old
	is(t, c.keyProtection(), Warn, "not finished")
	stop()
	is(t, c.keyProtection(), Fail, old.TPM, "do not restart")
	must(t, token.SealKeystore(t.Context(), c.cfg, opened, pin)) // the rescue does not need the old TPM
	is(t, c.keyProtection(), Warn, "is complete", "remove hsm.soft.previously_sealed_by")
	settings.PreviouslySealedBy = config.SealingDevice{}
	must(t, opened.Close())
	is(t, c.keyProtection(), OK, "sealed keystore")

	stopNew()
	is(t, c.keyProtection(), Fail, sealingAdvice)
	is(t, c.hsm(t.Context()), Fail, "you must replace the node")
	settings.SealedBy = config.SealingDevice{PKCS11: config.SealingKey{Module: dir + "/absent.so", Token: "n1", PINFile: c.cfg.HSM.PIN.File}}
	is(t, c.keyProtection(), Fail)
	is(t, c.hsm(t.Context()), absent(hsmName, "").Status, "not opened")
	c.cfg = withoutDevice
	is(t, c.keyProtection(), Fail, "names no device")
}
