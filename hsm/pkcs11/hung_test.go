//go:build cgo && unix

package pkcs11_test

import (
	"errors"
	"testing"
	"time"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

func (d *device) isHung() bool {
	_, err := d.Master()
	return errors.Is(err, pkcs11.ErrHung)
}

// TestErrHungLastsAsLongAsTheCall hangs a call at each stage of a loss. The node exits on ErrHung, so a device that is merely away must not
// report it.
func TestErrHungLastsAsLongAsTheCall(t *testing.T) {
	signing := func(t *testing.T, d *device) func() {
		end := d.hang(t, cSign, func() error { return identitySigns(d.Token) })
		return func() { _ = end() } // its result does not matter
	}
	remove := func(t *testing.T, d *device) {
		d.fail(cGenerateRandom, p11.CKR_DEVICE_REMOVED, 0, 1)
		is(t, "a removed device", d.Random(make([]byte, 1)), hsm.ErrLost)
	}
	for name, hang := range map[string]func(*testing.T, *device) (end func()){
		"an operation": signing,
		"an operation under way at a loss": func(t *testing.T, d *device) func() {
			end := signing(t, d)
			remove(t, d)
			return end
		},
		"closing sessions after a failed check": func(t *testing.T, d *device) func() {
			d.fail(cGetTokenInfo, p11.CKR_DEVICE_REMOVED, 0, 1)
			return d.hold(t, cCloseSession, func() { d.clock.tick(t, beat) })
		},
		"logging in again": func(t *testing.T, d *device) func() {
			remove(t, d)
			return d.hold(t, cLogin, func() { d.clock.tick(t, try1) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDevice(t)
			end := hang(t, d)
			if d.isHung() {
				t.Error("the call counts as hung at once")
			}
			eventually(t, "the call counts as hung", func() bool {
				select {
				case a := <-d.clock.asked:
					// A check that is under way would count as hung too, so its limit is not fired before the loss.
					if a.after == beat || d.isLost() {
						a.fire <- time.Time{}
					}
				default:
				}
				return d.isHung()
			})
			d.fail(cOpenSession, p11.CKR_DEVICE_REMOVED, 0, always)
			end()
			eventually(t, "the call no longer counts as hung", func() bool { return !d.isHung() })
			if !d.isLost() {
				t.Error("the token is back without its device")
			}
		})
	}
}
