// Package identity is the folder of the packages that establish who a caller is, and that manage what callers are granted.
// It defines only what several of them share. vault/policy decides whether a request is allowed.
//
//	members   nodes and clients: admission, removal, certificates and API tokens
//	pki       makes and reads the cluster's own certificates
//	foreign   clients of an external CA
//	oidc      logins at an OpenID Connect provider
//	factors   TOTP devices and security keys
//	awscreds  AWS credentials
//	access    grants, groups and requests for approval
package identity

import "context"

// Secrets encrypts secrets that the nodes themselves must read again, under one of the cluster's own keys. Both methods need an
// unsealed node.
type Secrets interface {
	Seal(ctx context.Context, purpose string, secret []byte) ([]byte, error)
	// Open fails unless the purpose is the one that Seal was given. The caller wipes the result.
	Open(ctx context.Context, purpose string, sealed []byte) ([]byte, error)
}
