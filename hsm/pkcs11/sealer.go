package pkcs11

// Sealer seals a soft token's keystore with one existing RSA or AES key on a PKCS #11 token. It implements soft.Device. Each call logs in,
// works in a read-only session, and finalises the module afterwards. A Sealer creates no object on the device, and runs none of the device
// tests that opening a Token runs.
type Sealer struct {
	// Options selects the token.
	Options Options
	// Key is the CKA_LABEL of an RSA private key or an AES key that is sensitive and not extractable.
	Key string
	// Parameters, if not empty, is passed to C_Initialize as pReserved.
	Parameters string
	// PIN returns the user PIN, which the Sealer wipes. It is nil for a module that needs no login.
	PIN func() ([]byte, error)
}
