package p11

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/transport/kind"
)

// The numbers of PKCS #11 that the token uses. The package that has them all needs cgo, and the released program is built without it.
const (
	ckoCertificate = 1
	ckoPublicKey   = 2
	ckoPrivateKey  = 3

	ckkRSA = 0x00
	ckkEC  = 0x03

	ckcX509 = 0
	ckuUser = 1

	cksUser      = 1 // added to the state of a session, which is 0 without both
	cksReadWrite = 2

	ckfTokenPresent       = 0x001 // of a slot
	ckfWriteProtected     = 0x002 // of a token
	ckfUserPINInitialized = 0x008
	ckfTokenInitialized   = 0x400
	ckfRWSession          = 0x002 // of a session
	ckfSerialSession      = 0x004
	ckfSign               = 0x0000800 // of a mechanism
	ckfDigest             = 0x0000400
	ckfECPrimeField       = 0x0100000
	ckfECNamedCurve       = 0x0800000
	ckfECUncompressed     = 0x1000000

	unavailableInformation = ^uint64(0)
)

// attribute is the type of an attribute, a CKA_ number.
type attribute uint32

const (
	ckaClass               attribute = 0x000
	ckaToken               attribute = 0x001
	ckaPrivate             attribute = 0x002
	ckaLabel               attribute = 0x003
	ckaValue               attribute = 0x011
	ckaCertificateType     attribute = 0x080
	ckaIssuer              attribute = 0x081
	ckaSerialNumber        attribute = 0x082
	ckaTrusted             attribute = 0x086
	ckaCertificateCategory attribute = 0x087
	ckaKeyType             attribute = 0x100
	ckaSubject             attribute = 0x101
	ckaID                  attribute = 0x102
	ckaSensitive           attribute = 0x103
	ckaEncrypt             attribute = 0x104
	ckaDecrypt             attribute = 0x105
	ckaWrap                attribute = 0x106
	ckaUnwrap              attribute = 0x107
	ckaSign                attribute = 0x108
	ckaSignRecover         attribute = 0x109
	ckaVerify              attribute = 0x10a
	ckaVerifyRecover       attribute = 0x10b
	ckaDerive              attribute = 0x10c
	ckaModulus             attribute = 0x120
	ckaModulusBits         attribute = 0x121
	ckaPublicExponent      attribute = 0x122
	ckaPrivateExponent     attribute = 0x123
	ckaCoefficient         attribute = 0x128 // the last of RSA's private numbers
	ckaPublicKeyInfo       attribute = 0x129
	ckaExtractable         attribute = 0x162
	ckaLocal               attribute = 0x163
	ckaNeverExtractable    attribute = 0x164
	ckaAlwaysSensitive     attribute = 0x165
	ckaModifiable          attribute = 0x170
	ckaCopyable            attribute = 0x171
	ckaECParams            attribute = 0x180
	ckaECPoint             attribute = 0x181
	ckaAlwaysAuthenticate  attribute = 0x202
	ckaWrapWithTrusted     attribute = 0x210

	ckfArrayAttribute attribute = 0x40000000 // a flag: the value is a list of attributes or of mechanisms
)

// code is what a function of PKCS #11 returns, a CKR_ number. An error that wraps one gives the reason, for the log: the program only gets the number.
type code uint64

const (
	ckrOK                          code = 0x000
	ckrSlotIDInvalid               code = 0x003
	ckrFunctionFailed              code = 0x006
	ckrArgumentsBad                code = 0x007
	ckrAttributeSensitive          code = 0x011
	ckrAttributeTypeInvalid        code = 0x012
	ckrDataInvalid                 code = 0x020
	ckrDataLenRange                code = 0x021
	ckrDeviceError                 code = 0x030
	ckrDeviceMemory                code = 0x031
	ckrFunctionNotSupported        code = 0x054
	ckrKeyHandleInvalid            code = 0x060
	ckrKeyTypeInconsistent         code = 0x063
	ckrKeyChanged                  code = 0x065
	ckrKeyFunctionNotPermitted     code = 0x068
	ckrMechanismInvalid            code = 0x070
	ckrMechanismParamInvalid       code = 0x071
	ckrObjectHandleInvalid         code = 0x082
	ckrOperationActive             code = 0x090
	ckrOperationNotInitialized     code = 0x091
	ckrSessionCount                code = 0x0b1
	ckrSessionHandleInvalid        code = 0x0b3
	ckrSessionParallelNotSupported code = 0x0b4
	ckrTokenWriteProtected         code = 0x0e2
	ckrUserAlreadyLoggedIn         code = 0x100
	ckrUserNotLoggedIn             code = 0x101
	ckrUserTypeInvalid             code = 0x103
	ckrRandomNoRNG                 code = 0x121
	ckrBufferTooSmall              code = 0x150
	ckrSavedStateInvalid           code = 0x160
	ckrStateUnsaveable             code = 0x180
	ckrCryptokiNotInitialized      code = 0x190
	ckrFunctionRejected            code = 0x200
)

// codeNames has those that appear in the log.
var codeNames = map[code]string{
	ckrFunctionFailed: "CKR_FUNCTION_FAILED", ckrArgumentsBad: "CKR_ARGUMENTS_BAD", ckrDataInvalid: "CKR_DATA_INVALID", ckrDataLenRange: "CKR_DATA_LEN_RANGE",
	ckrDeviceError: "CKR_DEVICE_ERROR", ckrDeviceMemory: "CKR_DEVICE_MEMORY", ckrFunctionNotSupported: "CKR_FUNCTION_NOT_SUPPORTED",
	ckrKeyHandleInvalid: "CKR_KEY_HANDLE_INVALID", ckrKeyTypeInconsistent: "CKR_KEY_TYPE_INCONSISTENT", ckrKeyChanged: "CKR_KEY_CHANGED",
	ckrKeyFunctionNotPermitted: "CKR_KEY_FUNCTION_NOT_PERMITTED", ckrMechanismInvalid: "CKR_MECHANISM_INVALID", ckrMechanismParamInvalid: "CKR_MECHANISM_PARAM_INVALID",
	ckrSessionCount: "CKR_SESSION_COUNT", ckrTokenWriteProtected: "CKR_TOKEN_WRITE_PROTECTED", ckrUserNotLoggedIn: "CKR_USER_NOT_LOGGED_IN",
	ckrFunctionRejected: "CKR_FUNCTION_REJECTED",
}

func (c code) Error() string {
	if name, known := codeNames[c]; known {
		return name
	}
	return fmt.Sprintf("CKR 0x%x", uint64(c))
}

// because gives the code a reason. Only errors with a reason are logged: the others are the small talk of PKCS #11.
func (c code) because(format string, args ...any) error {
	return &reasoned{c, fmt.Errorf(format, args...)}
}

type reasoned struct {
	code code
	why  error
}

func (r *reasoned) Error() string   { return r.code.Error() + ": " + r.why.Error() }
func (r *reasoned) Unwrap() []error { return []error{r.code, r.why} }

// refusals says the cluster's refusals in the words of PKCS #11. Whatever else goes wrong there is CKR_FUNCTION_FAILED.
var refusals = map[kind.Kind]code{
	kind.KeyState:        ckrKeyFunctionNotPermitted,
	kind.Denied:          ckrFunctionRejected,
	kind.NeedsApproval:   ckrFunctionRejected,
	kind.Conflict:        ckrFunctionRejected, // its request has ended
	kind.Budget:          ckrFunctionRejected,
	kind.Unauthenticated: ckrUserNotLoggedIn,
	kind.NotFound:        ckrKeyHandleInvalid,
	// Not CKR_DEVICE_REMOVED: programs would drop their sessions, and these outlast an outage.
	kind.Unavailable:    ckrDeviceError,
	kind.Deadline:       ckrDeviceError,
	kind.Sealed:         ckrDeviceError,
	kind.Uninitialised:  ckrDeviceError,
	kind.BarrierPending: ckrDeviceError,
}

// coded returns the code of an error, and the error with that code in its text.
func coded(err error) (code, error) {
	if c, has := errors.AsType[code](err); has {
		return c, err
	}
	c, known := refusals[kind.Of(err)]
	if !known {
		c = ckrFunctionFailed
	}
	return c, c.because("%w", err)
}
