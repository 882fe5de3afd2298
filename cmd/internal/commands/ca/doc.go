// Package ca has the commands that issue X.509 certificates, SSH certificates and JWTs for others.
package ca
