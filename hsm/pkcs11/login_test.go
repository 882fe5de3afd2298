//go:build cgo && unix

package pkcs11_test

import (
	"errors"
	"sync/atomic"
	"testing"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

const cSetPIN = 11

// notedAttempts keeps what it is told, and forbids logins if it has a veto.
type notedAttempts struct {
	veto     error
	verdict  pkcs11.Verdict
	refusals atomic.Int32
}

func (n *notedAttempts) Try(_ string, login func() (pkcs11.Verdict, error)) (err error) {
	if err = n.veto; err == nil {
		n.verdict, err = login()
	}
	return err
}

func (n *notedAttempts) Refused(string) { n.refusals.Add(1) }

func (n *notedAttempts) install(_ *faults, opt *pkcs11.Options) { opt.Attempts = n }

func TestEveryFirstLoginIsJudged(t *testing.T) {
	var noted notedAttempts
	d := newSealedDevice(t, noted.install)
	if err := d.Close(); err != nil || noted.verdict != pkcs11.Accepted {
		t.Fatalf("the right PIN: verdict %d, %v", noted.verdict, err)
	}
	sealer := pkcs11.Sealer{Options: d.opt, Key: "any", PIN: func() ([]byte, error) { return []byte("some PIN"), nil }}
	for name, login := range map[string]func() error{
		"Open":   func() error { _, err := pkcs11.Open(d.opt, pin); return err },
		"Create": func() error { _, err := pkcs11.Create(d.opt, pin); return err },
		"Seal":   func() error { _, _, err := sealer.Seal(make([]byte, 32)); return err },
	} {
		for code, want := range map[uint64]pkcs11.Verdict{
			p11.CKR_PIN_INCORRECT: pkcs11.Refused, p11.CKR_PIN_EXPIRED: pkcs11.Refused,
			p11.CKR_PIN_LOCKED: pkcs11.Unclear, p11.CKR_FUNCTION_FAILED: pkcs11.Unclear, p11.CKR_VENDOR_DEFINED + 1: pkcs11.Unclear,
			p11.CKR_DEVICE_REMOVED: pkcs11.NotChecked, p11.CKR_USER_PIN_NOT_INITIALIZED: pkcs11.NotChecked,
		} {
			d.fail(cLogin, code, 0, 1)
			noted.verdict = pkcs11.Accepted
			if err := login(); err == nil || noted.verdict != want {
				t.Errorf("%s, answer %#x: verdict %d, want %d; %v", name, code, noted.verdict, want, err)
			}
		}
		logins := d.calls(cLogin)
		noted.veto = errors.New("not again")
		if is(t, name, login(), noted.veto); d.calls(cLogin) != logins {
			t.Errorf("%s logged in against the veto", name)
		}
		noted.veto = nil
	}
}

func TestARefusalWhileTheTokenIsOpenIsReportedOnce(t *testing.T) {
	for name, call := range map[string]int{"reconnecting": cLogin, "changing the PIN": cSetPIN} {
		t.Run(name, func(t *testing.T) {
			var noted notedAttempts
			d := newSealedDevice(t, noted.install)
			before := d.calls(cLogin) + d.calls(cSetPIN)
			d.fail(call, p11.CKR_PIN_INCORRECT, 0, always)
			for i := 0; call == cSetPIN && i < 3; i++ {
				is(t, "changing the PIN", d.ChangePIN(t.Context(), pin, []byte("the next PIN")), hsm.ErrPIN)
			}
			d.fail(cSign, p11.CKR_DEVICE_REMOVED, 0, 1)
			is(t, "identity", identitySigns(d.Token), hsm.ErrLost)
			d.clock.tick(t, try1)
			eventually(t, "the token gives up", func() bool { return d.log.count(logFinal) == 1 })
			if sent := d.calls(cLogin) + d.calls(cSetPIN) - before; sent != 1 || noted.refusals.Load() != 1 {
				t.Errorf("the PIN was sent %d times, and %d refusals were reported", sent, noted.refusals.Load())
			}
		})
	}
}
