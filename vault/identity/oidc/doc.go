// Package oidc turns a provider's word into a session: an ID token of OpenID Connect, or another JWT of an issuer with discovery, such as that of a Kubernetes service account.
//
// A token is looked at once, at the login. The session is an API token in the replicated state, so using a key never waits for a provider, an outage of the provider
// ends no session, and a session is revoked like everything else: acknowledged means in force everywhere.
//
// A provider's client secret and discovery token are stored encrypted and used only by nodes. Programs that log a person in at a provider
// with a client secret send their requests through Relay. If the provider has the setting Userinfo, a login also asks that endpoint.
//
// It is the only package of the vault that calls a server outside the cluster: the addresses that an administrator has recorded, by HTTPS.
//
// Locks: each provider has one for its keys, held while they are fetched, so that one request at a time goes out. There is no goroutine.
package oidc
