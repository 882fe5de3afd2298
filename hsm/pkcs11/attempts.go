package pkcs11

// Verdict says what a login means for a device's count of wrong PINs.
type Verdict int

// The verdicts on a login.
const (
	// Unclear means that the login failed with an answer that does not say whether the device counted it.
	Unclear Verdict = iota
	// Accepted means that the PIN is right.
	Accepted
	// Refused means that the PIN is wrong or has expired.
	Refused
	// NotChecked means that the login failed before the device looked at the PIN.
	NotChecked
)

// Attempts remembers the logins with one PIN beyond the life of the process. A token's own flags are not enough to keep restarts from
// locking it, because PKCS #11 lets a module leave them off. The argument token identifies the token by its label and serial number.
type Attempts interface {
	// Try calls login at most once and returns its error, or returns the reason why the PIN must not be tried.
	Try(token string, login func() (Verdict, error)) error
	// Refused reports that the token has refused a PIN that it accepted in Try.
	Refused(token string)
}
