// Package keyuse is the port through which keys are used: the only one that unwraps. vault/guard alone uses it. The backends, the gate in front of them
// (hsm/fips) and the program that opens the token (cmd/internal/node/token) hand it on, as a value that only the guard can open
// (guard.KeyUse). A test of the import graph
// says who may import this package. So code in vault and transport that uses a key past the guard does not build.
//
// It is a port only: hsm/soft implements it, hsm/hsmtest says what every implementation must do. It knows no policy and no key
// states; whoever calls it has decided already.
package keyuse
