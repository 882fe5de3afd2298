// Package textfile reads text as editors and other systems save it: with a byte order mark, in UTF-16, indented, or joined without a line's end.
//
// Use it for every PEM file and every secret line that a person hands in. encoding/pem skips a block that it cannot read and returns the next one, so a
// mark before a server's certificate would turn an order about that certificate into one about its authority.
//
// Unpack opens containers: PKCS #7, PKCS #12, encrypted and OpenSSH private keys, and JSON Web Keys. Its libraries keep
// copies of a key which cannot be wiped.
//
// It is a leaf, reads files only up to a limit, and wipes the copies that it does not return.
package textfile
