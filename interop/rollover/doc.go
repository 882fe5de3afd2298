// Package rollover has Debian's OpenSSL, GnuTLS, Java, Mbed TLS, sshd, nginx, OpenVPN and PyJWT judge a cluster whose issuers
// replace their keys.
//
// TestRecordRollovers in cmd/internal/node runs three real nodes in virtual time, and saves what they issue and publish twice
// a day. The judges then go through that recording at the time of each step, with files that they refresh once a day.
//
// The recording has these families of issuers:
//
//	ahead        Three levels. Both intermediates renew themselves, before and after the root's runbook, and leaders are
//	             killed during their first renewals. An SSH CA and a JWT issuer roll over beside them.
//	constrained  The same levels and runbook, with name constraints, a usage and a policy.
//	external     A CA under an external root. A person replaces it twice, with publication first.
//	abrupt       A control: the keys are replaced without publication.
//	namesake     A control: two generations have one subject.
//
// For each step and family, it has these files:
//
//	valid.*, revoked.*  Credentials that were issued in this step.
//	sibling.*           A certificate from another CA under the same parent, until that CA is revoked.
//	NAME.revoked-at     The number of the step in which the credential, or its CA, was revoked.
//	roots.pem, crls.pem, ca.pub, revoked.krl, jwks.json
//	                    The published files.
//	appended.pem        The CRLs that a relying party adds to crls.pem: the external root's, and the sibling's.
//	latest.pem          For a control: crls.pem without the CRLs of the CA's other versions.
//
// A step in which a leader was killed has the file killed-while-publishing, or killed-before-commit with the certificate
// that was lost.
//
// Each script in testdata is a judge that runs under libfaketime. It reads the published files from $TRUST and the CRLs
// from $CRLS, and prints one line for each credential in its arguments: "accepted", "revoked", or "refused" and the reason.
// Verify.java prints the same lines, for all steps at once.
package rollover
