// Package certs is the folder of the packages that read certificates, both for issuers and for external CAs. It has no code.
//
//	certname  converts the names in certificates and requests between DER and text
//	certpath  verifies the chains that other CAs have made
package certs
