// Package aws has the tests of Amazon's clients. Those call Amazon and a metadata address by default, so every test runs in a network
// namespace that has only loopback, names the endpoint, and turns the metadata look-up off.
package aws
