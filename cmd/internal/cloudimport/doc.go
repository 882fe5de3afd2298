// Package cloudimport knows how AWS KMS, Azure Key Vault and Google Cloud KMS import keys: the files in which they hand out a wrapping
// key, the key types and wrappings that they take, and the command that finishes the import.
//
// It calls no cloud and sees only public keys and wrapped material. Prepare finds every mistake that the files reveal, so that no
// approval is spent on an export that the cloud would refuse.
package cloudimport
