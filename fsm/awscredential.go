package fsm

import "time"

// An AWS credential is an API token with Terms.AWS, so it is listed, renewed and revoked like any token. SigV4 is a MAC, which a node
// can check only with the secret itself. The record therefore stores the encrypted secret beside the secret's hash.

// CredentialKey encrypts the secrets of AWS credentials, so that no disk or backup holds such a secret in the clear.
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

// IsExpiringAWSCredential reports whether c is an unrevoked AWS credential that expires within the given period before or after now. A
// successor does not change the answer, because the cluster cannot know whether Amazon has been given the successor.
func (c Certificate) IsExpiringAWSCredential(now Time, within time.Duration) bool {
	return c.Token != nil && c.Token.Terms.AWS && c.RevokedAt == 0 && c.End().Sub(now).Abs() < within
}
