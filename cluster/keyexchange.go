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

// checkKeyExchange runs on the dialling side, and rejects a handshake without a hybrid key exchange if one is required. The client offers
// every group and then checks the server's choice. If it offered only hybrid groups, a server without them would answer with a TLS alert
// that names no cause. The check runs before the client has sent its certificate or any data.
func (i *identity) checkKeyExchange(chosen tls.CurveID) error {
	if i.requiresHybrid() && !isHybrid(chosen) {
		return classicalGroupError("chose", chosen)
	}
	return nil
}

// limitKeyExchange runs on the listening side, and returns the TLS configuration for one client. If a hybrid key exchange is required, the
// configuration allows only hybrid groups. If the client offers none of them, cause explains why the handshake is going to fail. crypto/tls
// then sends the alert handshake_failure, as RFC 8446 §4.1.1 requires.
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

// maxNamedGroups limits how many of a client's TLS groups an error message lists. Otherwise an unauthenticated client could make the list
// so long that the advice at the end of the message would not fit into a log line.
const maxNamedGroups = 4

func classicalGroupError(did string, groups ...tls.CurveID) error {
	return fmt.Errorf("%w: the peer %s %v; if it is a node, upgrade it", ErrClassical, did, groups)
}
