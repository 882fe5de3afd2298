// Package issuer is where keys sign for others: X.509 and SSH certificates and tokens by templates, with their revocations and what verifiers fetch.
//
// It is not vault/identity/pki, by which the cluster knows its own nodes and clients. What is issued here lets nobody into the cluster,
// unless an administrator trusts the authority as a foreign one.
//
//	issuer.go     issuers and templates; the steps that every kind of certificate takes
//	names.go      the patterns of templates
//	x509.go       certificates by templates
//	x509names.go  which names of a request a certificate gets
//	plan.go       checking an issuer before its key is made
//	authority.go  the certificates of authorities, and their chains
//	warnings.go   what is against a version of an authority, and who still trusts a stolen one
//	ssh.go        OpenSSH's certificates, and the files of sshd
//	jwt.go        tokens, their JWKS and discovery
//	issued.go     what was issued, and its revocation
//	published.go  what verifiers fetch; status.go: CRLs, and the cache of signed answers; ocsp.go: OCSP
//
// Invariants: a key is used through vault/guard, in the caller's name; a certificate leaves the node only after the lifecycle log has it; only the public key
// and the names are taken from a request for a certificate; nothing is published from a state that may lack a revocation which was acknowledged.
//
// It has no goroutine. Its only state is a cache of signed answers.
package issuer
