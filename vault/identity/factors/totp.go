package factors

import (
	"context"
	"encoding/base32"
	"fmt"
	"slices"
	"strings"

	"github.com/pquerna/otp/hotp"
	"github.com/pquerna/otp/totp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TOTP enrols and checks people's TOTP devices (RFC 6238, with SHA-1 and six digits, which every app has). Their secrets are encrypted
// under a key of the vault, so it takes an unsealed node to check a code.
type TOTP struct {
	plane   *control.Plane
	token   hsm.Token // for randomness
	secrets identity.Secrets
}

// NewTOTP returns the TOTP of a node. The purpose that it passes to secrets is the ID of the device's holder.
func NewTOTP(plane *control.Plane, token hsm.Token, secrets identity.Secrets) *TOTP {
	return &TOTP{plane: plane, token: token, secrets: secrets}
}

// Enrol gives the caller a new secret, as the otpauth URI that apps read. It counts once he has verified a code of it.
func (f *TOTP) Enrol(ctx context.Context, c policy.Principal) (uri string, index uint64, err error) {
	if err := f.plane.Authorize(ctx, c, fsm.ActionOf(fsm.EnrolFactor{}), fsm.Resource{}); err != nil {
		return "", 0, err
	}
	secret := make([]byte, 20) // RFC 4226 §4
	defer clear(secret)
	if err := f.token.Random(secret); err != nil {
		return "", 0, err
	}
	sealed, err := f.secrets.Seal(ctx, string(c.ID), secret)
	if err != nil {
		return "", 0, err
	}
	done, err := f.plane.OrderOnce(ctx, c, fsm.EnrolFactor{Sealed: sealed})
	if err != nil {
		return "", 0, err
	}
	key, err := totp.Generate(totp.GenerateOpts{Issuer: "Conclave", AccountName: strings.ReplaceAll(string(fsm.WhoOf(c.ID)), "/", " "), Secret: secret})
	if err != nil {
		return "", 0, err
	}
	return key.URL(), done.Index, nil
}

// Verify checks a code, and returns until when it counts for the caller's credential. The caller learns the verdict only when the log has it, so every guess is counted.
func (f *TOTP) Verify(ctx context.Context, c policy.Principal, code string) (until fsm.Time, index uint64, err error) {
	s, err := f.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.VerifyFactor{}), fsm.Resource{})
	if err != nil {
		return 0, 0, err
	}
	device := s.Factors().Of(c.ID)
	switch code = strings.ReplaceAll(code, " ", ""); {
	case device == nil || len(device.Sealed) == 0:
		return 0, 0, fmt.Errorf("%w: you have no second factor with codes; enrol one with: conclave factor enrol", guard.ErrNotFound)
	case len(code) != 6 || strings.Trim(code, "0123456789") != "":
		return 0, 0, fmt.Errorf("%w: a code has six digits", control.ErrInvalid)
	}
	secret, err := f.secrets.Open(ctx, string(c.ID), device.Sealed)
	if err != nil {
		return 0, 0, err
	}
	defer clear(secret)
	now, _ := f.plane.Clock.Known()
	step := uint64(fsm.TimeOf(now).Sub(0) / fsm.FactorStep)
	verdict, steps := fsm.VerifyFactor{Enrolled: device.Index}, []uint64{step + 1, step, step - 1} // RFC 6238 §5.2 allows one of drift
	matches := func(n uint64) bool { return hotp.Validate(code, n, base32.StdEncoding.EncodeToString(secret)) }
	if i := slices.IndexFunc(steps, matches); i >= 0 {
		verdict.Step = steps[i]
	}
	done, err := f.plane.OrderOnce(ctx, c, verdict)
	if err == nil && verdict.Step == 0 {
		err = errWrongCode
	}
	return f.plane.State().Factors().Until(c.ID, c.Credential), done.Index, err
}

var errWrongCode = &control.Refused{Code: fsm.CodeDenied, Message: "the code is wrong; if it keeps being so, check the clock of your device"}
