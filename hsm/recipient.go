package hsm

import (
	"fmt"

	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// Wrap wraps key material for the recipient's public key, in the form that the recipient asks for. It works in this process's memory,
// without a token. It returns ErrInput for the zero Recipient.
func (r Recipient) Wrap(material []byte) ([]byte, error) {
	switch r.form {
	case FormRSA:
		return keywrap.WrapRSA(r.rsa, material)
	case FormRSASHA1:
		return keywrap.WrapRSASHA1(r.rsa, material)
	case FormOAEP:
		return keywrap.WrapOAEP(r.rsa, material)
	case FormOAEPSHA1:
		return keywrap.WrapOAEPSHA1(r.rsa, material)
	case FormECDH:
		return keywrap.WrapECDH(r.ecdh, material)
	}
	return nil, fmt.Errorf("%w: no recipient", ErrInput)
}
