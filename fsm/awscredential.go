package fsm

import "time"

// An AWS credential is an API token with Terms.AWS, so it is listed, renewed and revoked as one. SigV4 is a MAC, which a node can check
// only with the secret itself. The record therefore has the secret, encrypted, beside its hash.

// CredentialKey encrypts the secrets of AWS credentials, so that no disk or backup has one in clear.
const CredentialKey KeyName = OwnKeys + "aws-credentials"

// maxSealedCredential is ample for a secret of 64 characters with a ciphertext's header, nonce and tag.
const maxSealedCredential = 256

func (c CreateToken) checkAWS() error {
	switch {
	case !c.Terms.AWS && len(c.Sealed) == 0:
		return nil
	case !c.Terms.AWS:
		return invalid("only an AWS credential has an encrypted secret")
	case c.Record.Certificate.Role != RoleUser:
		return invalid("an AWS credential only uses keys, so its role must be %s", RoleUser)
	case c.Terms.ClientKey != [32]byte{}:
		return invalid("an AWS credential cannot be bound to a client's key")
	}
	return validSize("the encrypted secret", c.Sealed, 1, maxSealedCredential)
}

// AWSEnding reports whether it is an AWS credential that nobody has revoked, and that expires within a period before or after now.
// A successor does not help, because nobody here can know whether Amazon has been given it.
func (c Certificate) AWSEnding(now Time, within time.Duration) bool {
	return c.Token != nil && c.Token.Terms.AWS && c.RevokedAt == 0 && c.End().Sub(now).Abs() < within
}
