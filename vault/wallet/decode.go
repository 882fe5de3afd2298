package wallet

import (
	"cmp"
	"crypto/sha256"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// The requests and results of a wallet are those of its chain.
type (
	// Request is what a wallet is asked to sign.
	Request = chain.Request
	// Signed is a signed transaction or message.
	Signed = chain.Signed
	// Address is one of a wallet's addresses.
	Address = chain.Address
)

// senderOf is the address by which a request without a name finds its wallet.
func senderOf(r Request) (_ string, first error) {
	for _, c := range chains {
		finder, finds := c.(chain.SenderFinder)
		if !finds {
			continue
		}
		sender, err := finder.Sender(r)
		if err == nil && sender != "" {
			return sender, nil
		}
		first = cmp.Or(first, explained(err))
	}
	return "", cmp.Or(first, invalid("name the wallet, or give the sender's address in from"))
}

// explained tells what no rule could allow from what is malformed.
func explained(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, chain.ErrRefused):
		return &control.Refused{Code: fsm.CodeDenied, Message: err.Error()}
	}
	return invalid("%w", err)
}

func (a account) decode(name fsm.KeyName, r Request) (chain.Decoded, error) {
	r.Name = name
	d, err := a.Decode(r)
	if !a.family.Replaces() { // decided here, so that no decoder can make two transactions count as one
		d.Command.Consumes = []string{digestOf(d.Inputs)}
	}
	d.Command.Name, d.Command.Transfer.Withdrawal, d.Command.Confirmation = name, r.Withdrawal, r.Confirmation
	d.Command.Validity = fsm.Validity{Expiration: d.Expiration, Blockhash: d.Blockhash}
	if err != nil {
		return chain.Decoded{}, explained(err)
	}
	return d, a.assign(&d.Command, r.Withdrawals)
}

// digestOf is equal for two requests only if the same keys sign the same bytes.
func digestOf(inputs []hsm.WalletInput) string {
	var text []byte
	for _, in := range inputs {
		text = fmt.Appendf(text, "%s %x %x %v\n", in.Plain.Scheme, in.Plain.Message, in.Plain.Digest, *cmp.Or(in.Child, &hsm.ChildInput{}))
	}
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// PlainSignature returns a confirmation's signature as replicas verify it. Most libraries write ECDSA in DER, which replicas do not parse.
func PlainSignature(signature []byte) []byte {
	var v struct{ R, S *big.Int }
	if rest, err := asn1.Unmarshal(signature, &v); err != nil || len(rest) > 0 || v.R.Sign() <= 0 || v.S.Sign() <= 0 {
		return signature
	}
	for _, half := range []int{32, 48} { // P-256 and P-384
		if max(v.R.BitLen(), v.S.BitLen()) <= 8*half {
			return append(v.R.FillBytes(make([]byte, half)), v.S.FillBytes(make([]byte, half))...)
		}
	}
	return signature
}
