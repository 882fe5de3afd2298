package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// SessionFile is where login keeps the session with the cluster of a CA certificate; empty if there is no home.
func SessionFile(e *Env, ca []byte) string { return StateFile(e, ca, "session") }

func StateFile(e *Env, ca []byte, what string) string {
	cluster := ClusterOf(ca)
	if cluster == "" {
		return ""
	}
	return e.statePath(what + "-" + url.PathEscape(cluster))
}

// statePath returns where commands keep something for later commands; empty if there is no home.
func (e *Env) statePath(name string) string {
	dir := cmp.Or(e.Getenv("XDG_STATE_HOME"), here.state.path(e.Getenv))
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "conclave", name)
}

// Exports are the lines by which a shell uses a certificate. The files are named so that the lines work in every folder.
func Exports(addresses, ca, certificate, key string) string {
	var b strings.Builder
	b.WriteString(here.export("CONCLAVE_ADDR", addresses) + "\n")
	for _, f := range [][2]string{{"CACERT", ca}, {"CERT", certificate}, {"KEY", key}} {
		path := f[1]
		if whole, err := filepath.Abs(path); err == nil {
			path = whole
		}
		b.WriteString(here.export("CONCLAVE_"+f[0], path) + "\n")
	}
	return b.String()
}

// warnBefore is how long before its end a certificate is warned of; one that lives for less than three times as long, in its last third.
const warnBefore = advice.WarnBefore

// warnOfEnd says that the caller's certificate ends soon, or has ended, or that of the authority by which he knows the nodes.
func (e *Env) warnOfEnd(pair tls.Certificate, ca []byte) {
	if trusted, err := pki.ParseTrusted(ca); err == nil {
		last := slices.MaxFunc(trusted, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if w := AuthorityWarning(last.NotAfter, time.Now()); w != "" {
			e.Say("warning: %s", w)
		}
	}
	leaf, err := LeafOf(pair)
	if err != nil {
		return // it has none, or the node says what is wrong with it
	}
	left := time.Until(leaf.NotAfter)
	switch {
	case left <= 0:
		e.Say("warning: your certificate expired on %s; ask an administrator for a new one (conclave client-cert issue); if no administrator is "+
			"left, the custodians can appoint one (conclave ceremony appoint); if you are an approver, see conclave help approvers-expired",
			plain.Stamp(leaf.NotAfter))
	case left < min(warnBefore, leaf.NotAfter.Sub(leaf.NotBefore)/3):
		e.Say("warning: your certificate expires on %s, in %s; renew it with: conclave client-cert renew", plain.Stamp(leaf.NotAfter),
			plain.Roughly(left))
	}
}

// AuthorityWarning: who knows the nodes by a certificate that has ended gets the present one from no node by a call.
func AuthorityWarning(end, now time.Time) string {
	switch left := end.Sub(now); {
	case left <= 0:
		return fmt.Sprintf("your copy of the cluster's CA certificate expired on %s; copy the current one from any node's machine: "+
			"DATA_DIR/ca.crt", plain.Stamp(end))
	case left < warnBefore:
		return fmt.Sprintf("your copy of the cluster's CA certificate expires on %s; get the current one with: "+
			"conclave client-cert authority --out FILE", plain.Stamp(end))
	}
	return ""
}

func LeafOf(pair tls.Certificate) (*x509.Certificate, error) {
	if len(pair.Certificate) == 0 {
		return nil, errors.New("no certificate")
	}
	return x509.ParseCertificate(pair.Certificate[0])
}
