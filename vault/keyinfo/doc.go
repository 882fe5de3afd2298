// Package keyinfo is the folder of the packages that describe a key without using it. It has no code.
//
//	keyops    the operations that a key supports
//	keypin    the keys whose public key others may have pinned
package keyinfo
