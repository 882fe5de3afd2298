//go:build !cgo || !unix

package pkcs11

// Seal always fails in this build: see Available.
func (Sealer) Seal([]byte) ([]byte, string, error) { return nil, "", errNoCgo }

// Unseal always fails in this build: see Available.
func (Sealer) Unseal([]byte) ([]byte, error) { return nil, errNoCgo }
