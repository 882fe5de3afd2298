package pkcs11

// Verdict classifies the outcome of a login. It tells whether the device has counted the login as an attempt with a wrong PIN.
type Verdict int

// The verdicts on a login.
const (
	// Unclear means that the login failed, and the device's error does not say whether it counted a wrong PIN.
	Unclear Verdict = iota
	// Accepted means that the PIN is right.
	Accepted
	// Refused means that the PIN is wrong or has expired.
	Refused
	// NotChecked means that the login failed before the device looked at the PIN.
	NotChecked
)

// Attempts remembers the outcomes of logins with one PIN across restarts, so that a restarting process does not lock the token by retrying
// a wrong PIN. The token's own flags for wrong PINs are not enough, because PKCS #11 allows a module not to set them. In each method, the
// argument token consists of the token's label and serial number.
type Attempts interface {
	// Try calls login at most once, and returns login's error. If the PIN must not be tried, Try returns the reason instead.
	Try(token string, login func() (Verdict, error)) error
	// Refused records that the token has now refused a PIN which it had accepted earlier in Try.
	Refused(token string)
}
