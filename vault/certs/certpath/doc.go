// Package certpath verifies certificate chains that other CAs have made. It leaves path building, dates, path lengths, usages, policies and
// most name constraints to crypto/x509, and adds what that package lacks:
//
//   - RSASSA-PSS with any salt length, and CA keys that are restricted to it (RFC 4055);
//   - name constraints on directory names, user principal names and international email addresses.
//
// Invariant: a signature or a critical constraint that cannot be checked is an error that says so, and is never skipped.
//
// It is pure, and it changes none of the certificates that it is given.
package certpath
