// Package foreign knows the clients of somebody else's certificate authority: a company's own, or a SPIFFE trust domain. An administrator has recorded the authority with a
// rule (fsm.ForeignAuthority); here is what the rule makes of a certificate, and whether the certificate is good.
//
// A rule has three kinds of templates. The match says of which names in the certificate it is: "spiffe://prod.example/ns/{ns}/sa/{name}", "dns:{name}.svc.example",
// "email:{name}@example.com" or "cn:{name}". Identity and groups are made of its placeholders: "{ns}.{name}".
//
// Invariants: a rule fits a whole name or not at all, and in one way only; what it makes can be read back, so two names in certificates never become one identity unless the rule leaves a
// placeholder out; a certificate in which two names fit is nobody's; so is one for which two authorities vouch, and one that names the cluster itself.
//
// It is pure: the state and the time are arguments. It is not the place that says what such a client may do, or whether it is still trusted: that is vault/policy's, at each call.
package foreign
