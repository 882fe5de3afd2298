// Package factors checks people's second factors: TOTP codes (totp.go) and security keys (webauthn.go).
//
// For security keys it is the relying party of W3C Web Authentication Level 3. It demands a touch, and no PIN. It stores nothing: a
// challenge carries its time and a MAC by a secret of the members, so any node checks what another has made, sealed or not. The state
// machine ensures that an answer counts once (fsm.VerifySecurityKey). It asks for no attestation, so the cluster does not know who
// made a key.
package factors
