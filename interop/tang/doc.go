// Package tang has the tests of Clevis and cryptsetup.
package tang
