package fsm

import "time"

// An AWS credential is an API token that has Terms.AWS set, so it is listed, renewed and revoked like any other token. Clients use it to
// sign requests with AWS Signature Version 4. That signature is a MAC, so a node needs the secret itself to verify it. The token's record
// therefore stores the secret in encrypted form, in addition to the secret's hash.

// CredentialKey encrypts the secrets of AWS credentials, so that no disk or backup holds such a secret in the clear.
const CredentialKey KeyName = OwnKeys + "aws-credentials"

// maxSealedCredential is the largest size of an encrypted secret, in bytes. It leaves ample room for a secret of 64 characters plus the
// ciphertext's header, nonce and tag.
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

// IsExpiringAWSCredential reports whether c is an unrevoked AWS credential that is about to expire or has recently expired: its expiry is
// less than the duration within away from now. The result is true even if a replacement has been issued, because the cluster cannot know
// whether Amazon has been given the replacement.
func (c Certificate) IsExpiringAWSCredential(now Time, within time.Duration) bool {
	return c.Token != nil && c.Token.Terms.AWS && c.RevokedAt == 0 && c.End().Sub(now).Abs() < within
}
