package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// A certificate warns when less than a third of its life is left, and not before its last thirty days: a third of a node's five
// years is long before anybody plans, and thirty days are more than some clients' certificates ever have.
const (
	warnLife = 30 * 24 * time.Hour
	warnPart = 3
)

// validity says what a certificate's dates are worth now.
func validity(cert *x509.Certificate, now time.Time) (Status, string) {
	left, life := cert.NotAfter.Sub(now), cert.NotAfter.Sub(cert.NotBefore)
	switch {
	case now.Before(cert.NotBefore):
		return Fail, fmt.Sprintf("not valid before %s", plain.Stamp(cert.NotBefore))
	case left <= 0:
		return Fail, fmt.Sprintf("expired at %s", plain.Stamp(cert.NotAfter))
	case left < min(warnLife, life/warnPart):
		return Warn, fmt.Sprintf("valid until %s, %s more", plain.Stamp(cert.NotAfter), plain.Roughly(left))
	}
	return OK, fmt.Sprintf("valid until %s", plain.Stamp(cert.NotAfter))
}

// nodeCertificate checks what this node shows to clients.
func (c *checkup) nodeCertificate() Result {
	const name = "node certificate"
	if c.member == nil {
		if errors.Is(c.notMember, datadir.ErrNoCluster) {
			return absent(name, "this node belongs to no cluster yet")
		}
		return fail(name, c.notMember.Error(),
			"run this as the user who runs the server; the server repairs a damaged file if it can: conclave help disk-damaged")
	}
	if c.cfg.Witness {
		return absent(name, "a witness serves no clients and needs no such certificate")
	}
	const renews = "the cluster renews it automatically while it is unsealed (conclave unseal), for nodes in the custodians' roster " +
		"(conclave ceremony roster --admit NODE --identity FILE)"
	chain, err := datadir.ReadCertificates(filepath.Join(c.cfg.DataDir, datadir.CertificateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return warn(name, "clients cannot verify this node: it has no certificate yet", renews)
	}
	if err != nil {
		return fail(name, err.Error(), "remove that file, and restart the node")
	}
	cert, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return fail(name, err.Error(), "remove "+datadir.CertificateFile+" from the data directory, and restart the node")
	}
	id, err := pki.ParseID(cert)
	want := pki.ID{Cluster: c.member.ClusterID, Role: "node", Name: c.cfg.Node}
	const other = "correct the node or data_dir setting: the data directory belongs to another node"
	switch {
	case err != nil:
		return fail(name, err.Error(), other)
	case id != want:
		return fail(name, fmt.Sprintf("it belongs to %s, but this node is %s", id, want), other)
	}
	status, dates := validity(cert, c.now())
	switch status {
	case Fail:
		return fail(name, dates, "correct the clock if it is wrong; otherwise: "+renews)
	case Warn:
		return warn(name, id.String()+", "+dates, renews)
	}
	return good(name, "%s, %s", id, dates)
}

// Credentials are the caller's, as flags and environment name them.
type Credentials struct {
	Addresses []string
	CA        string // file
	Cert, Key string // files
	// Passphrase names the file with the passphrase of Key; empty: there is none.
	Passphrase string
	// Token puts an API token into a configuration; nil: the caller has none.
	Token func(*client.Config) error
}

func (c Credentials) given() bool {
	return len(c.Addresses) > 0 || c.CA != "" || c.Cert != "" || c.Key != ""
}

// missing names the variables whose values are not there; empty if all are.
func (c Credentials) missing() string {
	var names []string
	for _, v := range []struct {
		name string
		set  bool
	}{
		{"CONCLAVE_ADDR", len(c.Addresses) > 0}, {"CONCLAVE_CACERT", c.CA != ""}, {"CONCLAVE_CERT", c.Cert != "" || c.Token != nil}, {"CONCLAVE_KEY", c.Key != "" || c.Token != nil},
	} {
		if !v.set {
			names = append(names, v.name)
		}
	}
	return strings.Join(names, ", ")
}

// clientCredentials checks what the caller of this program calls the cluster with.
func (c *checkup) clientCredentials() []Result {
	const name = "client credentials"
	if !c.caller.given() {
		return []Result{absent(name, "none of CONCLAVE_ADDR, CONCLAVE_CACERT, CONCLAVE_CERT, CONCLAVE_KEY is set: this host is not a client")}
	}
	if missing := c.caller.missing(); missing != "" {
		return []Result{fail(name, missing+" not set, although some of the four variables are",
			"export "+missing+"; conclave init and conclave client-cert issue print the values")}
	}
	for _, path := range []string{c.caller.CA, c.caller.Cert, c.caller.Key} {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // reading a pipe would wait for a writer
			c.unusable = true
			return []Result{fail(name, path+" is not a regular file", "name the file that conclave init or conclave client-cert issue wrote")}
		}
	}
	if c.caller.Token != nil { // only the cluster can say whether it is good
		return []Result{c.clientAuthority()}
	}
	return []Result{c.clientAuthority(), c.clientCertificate(), c.clientKey()}
}

func (c *checkup) clientAuthority() Result {
	const name = "client CA"
	advice := "export CONCLAVE_CACERT with the ca.crt of conclave init or conclave client-cert issue"
	text, err := textfile.ReadPEM(c.caller.CA)
	if err != nil {
		return fail(name, err.Error(), advice)
	}
	ca, err := firstCertificate(text)
	if err != nil {
		return fail(name, c.caller.CA+": "+err.Error(), advice)
	}
	status, dates := validity(ca, c.now())
	switch {
	case status == Fail:
		return fail(name, c.caller.CA+": "+dates, advice+"; also check the clock")
	case c.member != nil && !slices.Equal(ca.Subject.Organization, []string{c.member.ClusterID}):
		return warn(name, c.caller.CA+" is the CA of a different cluster than this node's",
			"if the credentials are meant for this node's cluster: "+advice)
	case status == Warn:
		return warn(name, c.caller.CA+": "+dates, "get the current one: conclave client-cert authority --out FILE")
	}
	return good(name, "%s, %s", c.caller.CA, dates)
}

func (c *checkup) clientCertificate() Result {
	const name = "client certificate"
	advice := "an administrator can issue a new one: conclave client-cert issue --role ROLE --name HOLDER --out DIR"
	text, err := textfile.ReadPEM(c.caller.Cert)
	if err != nil {
		return fail(name, err.Error(), advice)
	}
	cert, err := firstCertificate(text)
	if errors.Is(err, textfile.ErrLocked) { // PKCS #12
		var pair tls.Certificate
		pair, err = textfile.ReadKeyPair(c.caller.Cert, c.caller.Key, c.caller.Passphrase)
		cert = pair.Leaf
	}
	if err != nil {
		return fail(name, c.caller.Cert+": "+err.Error(), advice)
	}
	id, err := pki.ParseID(cert)
	if err != nil {
		return fail(name, c.caller.Cert+": "+err.Error(), advice)
	}
	advice = "an administrator can issue a new one: " +
		suggest.Command("conclave client-cert issue --role %s --name %s --out DIR", id.Role, id.Name)
	status, dates := validity(cert, c.now())
	switch {
	case status == Fail:
		return fail(name, fmt.Sprintf("%s (%s): %s", c.caller.Cert, id, dates), advice+"; also check the clock")
	case status == Warn:
		return warn(name, fmt.Sprintf("%s (%s): %s", c.caller.Cert, id, dates), advice)
	}
	return good(name, "%s, %s", id, dates)
}

func (c *checkup) clientKey() Result {
	const name = "client key"
	path := c.caller.Key
	info, err := os.Stat(path)
	if err != nil {
		return fail(name, err.Error(), "export CONCLAVE_KEY with the file that conclave client-cert issue wrote beside the certificate")
	}
	if err := wholefile.CheckPrivate(path, info); err != nil {
		return fail(name, err.Error()+"; anyone who reads it can act as this client",
			wholefile.RestrictCommand(path)+", and revoke the certificate if somebody may have read it")
	}
	if _, err := textfile.ReadKeyPair(c.caller.Cert, path, c.caller.Passphrase); err != nil {
		return fail(name, fmt.Sprintf("%s is not the key of %s: %v", path, c.caller.Cert, err), "name the two files that were written together")
	}
	return good(name, "%s, the certificate's", path)
}
