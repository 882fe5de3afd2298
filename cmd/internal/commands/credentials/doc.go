// Package credentials has the commands that issue, renew and revoke what clients authenticate with: certificates, API tokens and
// AWS credentials. It also saves them in contexts, and renews the credential of a command that keeps running.
package credentials
