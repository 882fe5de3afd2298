// Package packages has Debian's rpm, apt, gpg, gpgv and sqv judge what conclave pgp signs, also while a class replaces the key.
// Each verifier keeps its state in a home of its own, and reads only local files.
package packages
