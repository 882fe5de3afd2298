package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
)

// PreviousSuffix ends the names of the certificate and key that the last renewal replaced.
const PreviousSuffix = ".previous"

// previousPair returns advice for a refused certificate whose predecessor is still next to it, and otherwise "". There is none for a
// revoked certificate, because going back to its predecessor would undo the revocation.
func (e *Env) previousPair(err error) string {
	if kind.Of(err) != kind.Unauthenticated || e.HasToken() || saysRevoked(err) {
		return ""
	}
	cert := e.Setting(e.Flags.Cert, "CONCLAVE_CERT")
	key := e.Setting(e.Flags.Key, "CONCLAVE_KEY")
	for _, file := range []string{cert, key} {
		if _, err := os.Stat(file + PreviousSuffix); file == "" || err != nil {
			return ""
		}
	}
	return fmt.Sprintf("if the cluster was restored from a backup made before your last renewal, copy %s and %s over the current "+
		"files, and run: conclave client-cert renew; otherwise ", cert+PreviousSuffix, key+PreviousSuffix)
}

// saysRevoked reads the error's text, because nothing else in a node's refusal tells a revoked certificate from an unknown one.
func saysRevoked(err error) bool {
	return strings.Contains(err.Error(), "revoked") || strings.Contains(err.Error(), "compromised")
}
