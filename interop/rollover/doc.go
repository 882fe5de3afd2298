// Package rollover has Debian's sshd, nginx, OpenVPN, OpenSSL and PyJWT judge a cluster whose issuers replace their keys.
//
// TestRecordRollovers in cmd/internal/node runs a real node in virtual time, and saves what it issues and publishes twice a
// day. The judges then go through that recording under libfaketime, with files that they refresh once a day.
//
// Each script in testdata is a judge. It reads the published files from $TRUST and the CRLs from $CRLS, and prints one
// line for each credential in its arguments: "accepted", "revoked", or "refused" and the reason.
package rollover
