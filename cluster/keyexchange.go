package cluster

import (
	"crypto/tls"
	"fmt"
	"slices"
)

// hybridGroups are the TLS key exchanges that combine ML-KEM with a curve, so that a quantum computer cannot decrypt recorded traffic.
// crypto/tls prefers them to all others. It drops them under GODEBUG=tlsmlkem=0, even if a tls.Config lists them.
var hybridGroups = []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024}

func isHybrid(group tls.CurveID) bool { return slices.Contains(hybridGroups, group) }

func (i *identity) requiresHybrid() bool { return i.hybridOnly != nil && i.hybridOnly() }

// checkKeyExchange is the dialling side's check. The client offers every group and judges the server's choice, because a server that
// finds no common group answers with an alert that names no cause. The check runs before the client has sent its certificate or any data.
func (i *identity) checkKeyExchange(chosen tls.CurveID) error {
	if i.requiresHybrid() && !isHybrid(chosen) {
		return classicalGroupError("chose", chosen)
	}
	return nil
}

// limitKeyExchange is the listening side's check. It returns the configuration for a client and, if the handshake is going to fail for
// lack of a hybrid group, the cause. crypto/tls then sends the alert handshake_failure, as RFC 8446 §4.1.1 requires.
func (i *identity) limitKeyExchange(c *tls.Config, offered []tls.CurveID) (limited *tls.Config, cause error) {
	if !i.requiresHybrid() {
		return c, nil
	}
	limited = c.Clone()
	limited.CurvePreferences = hybridGroups
	if !slices.ContainsFunc(offered, isHybrid) {
		cause = classicalGroupError("offers only", offered[:min(len(offered), maxNamedGroups)]...)
	}
	return limited, cause
}

// maxNamedGroups bounds what an unauthenticated client can put into an error, so that the advice after it fits into a log line.
const maxNamedGroups = 4

func classicalGroupError(did string, groups ...tls.CurveID) error {
	return fmt.Errorf("%w: the peer %s %v; if it is a node, upgrade it", ErrClassical, did, groups)
}
