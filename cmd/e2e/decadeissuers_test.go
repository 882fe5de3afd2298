package e2e_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var decadeIntermediates = []string{"pki/servers", "pki/devices"}

const (
	decadeIssuerKeys = 5 // with the root, an SSH CA and a JWT issuer
	leafLife         = 60 * oneDay
)

// issuedCredential is a certificate or a token.
type issuedCredential struct {
	serial  string // also the name of its file
	signer  string // the issuing key, as its relying party identifies it
	text    string
	version uint32
	expires time.Time
	revoked bool
}

// credentialJudges are the programs of a relying party, by name. Each must be right on its own.
type credentialJudges map[string]func(*decadeIssuer) (accepted func(issuedCredential) bool, err error)

// decadeIssuer is an issuer with its requester and its relying party, which polls once a round.
type decadeIssuer struct {
	*decade
	key       *decadeKey
	folder    string // the relying party's
	revocable bool

	issue  func(*decadeIssuer, *client.Client) (issuedCredential, error)
	poll   func(*decadeIssuer) (signers []string, err error)
	judges credentialJudges

	valid   []issuedCredential
	trusted []string
	needed  map[string]time.Time // until when each signer must be trusted
}

func (d *decade) addIssuers() {
	const published = " --publish https://vault.example.com"
	rootLife := fmt.Sprintf(" --life %dd", max(*decadeDays, shortestRun)-10) // so that a shorter run also outlives its first root
	d.types(settingUp, "ca create pki/root --subject CN=Root"+rootLife+published)
	add := func(name, flags, template string, keptAfterRestore time.Duration, is decadeIssuer) {
		d.types(settingUp, "ca create "+name+" --class tokens "+flags+published)
		d.types(settingUp, "ca template set "+name+" t "+template)
		is.decade = d
		is.key = d.follow(name, 90*oneDay)
		is.key.keptAfterRestore = keptAfterRestore
		is.folder = d.t.TempDir()
		is.needed = map[string]time.Time{}
		d.jobs = append(d.jobs, decadeJob{name, "web", is.run})
	}
	// A restored CA does not know all its certificates, so it keeps a version for as long as one could be valid.
	for _, name := range decadeIntermediates {
		add(name, "--parent pki/root --life 1y --auto-renew --subject CN="+name, "--allow dns:*.example.com --usage server --life 60d", oneYear,
			decadeIssuer{revocable: true, issue: (*decadeIssuer).issueX509, poll: (*decadeIssuer).pollCRLs,
				judges: credentialJudges{"OpenSSL": (*decadeIssuer).askOpenSSL, "GnuTLS": (*decadeIssuer).askGnuTLS}})
	}
	add("pki/ssh", "--issues ssh", "--allow user:web --life 60d", 90*oneDay,
		decadeIssuer{revocable: true, issue: (*decadeIssuer).issueSSH, poll: (*decadeIssuer).pollSSH,
			judges: credentialJudges{"OpenSSH": (*decadeIssuer).askOpenSSH}})
	add("pki/jwt", "--issues jwt", "--allow sub:web --allow aud:api --life 1h", 0,
		decadeIssuer{issue: (*decadeIssuer).issueJWT, poll: (*decadeIssuer).pollJWKS,
			judges: credentialJudges{"go-jose": (*decadeIssuer).askJOSE}})
}

func (is *decadeIssuer) run(c *client.Client) (err error) {
	now := is.clock.Now()
	is.valid = slices.DeleteFunc(is.valid, func(old issuedCredential) bool { return old.expires.Before(now.Add(30 * time.Minute)) })
	if err := errors.Join(is.awaitSteps(c, is.key.name), is.request(c), is.revoke(c)); err != nil {
		return err
	}
	if is.trusted, err = is.poll(is); err != nil {
		return err
	}
	for _, signer := range is.trusted {
		if is.needed[signer].IsZero() { // a successor
			is.needed[signer] = now
		}
		if now.Sub(latest(is.needed[signer], is.restartedAt, is.restoredAt.Add(is.key.keptAfterRestore))) > stepsLate {
			return fmt.Errorf("%w: %s, needed until %s", staysTrusted, signer, is.needed[signer])
		}
	}
	for judge := range is.judges {
		is.tally.outcome(is.key.name+", by "+judge, is.checkVerdicts(judge))
	}
	return nil
}

func (is *decadeIssuer) checkVerdicts(judge string) error {
	accepted, err := is.judges[judge](is)
	if err != nil {
		return err
	}
	for _, issued := range is.valid {
		switch {
		case issued.revoked && accepted(issued):
			return fmt.Errorf("%w: %s", revokedAccepted, issued.serial)
		case issued.revoked:
			is.tally.count("checks of revoked certificates: "+judge, 1)
		case !accepted(issued) || !slices.Contains(is.trusted, issued.signer):
			return fmt.Errorf("%w: %s of version %d", validRejected, issued.serial, issued.version)
		default:
			is.tally.count("checks of valid certificates and tokens: "+judge, 1)
		}
	}
	return nil
}

// request gets a credential, whose signer the relying party must know from the round before.
func (is *decadeIssuer) request(c *client.Client) error {
	issued, err := is.issue(is, c)
	if err != nil {
		return err
	}
	now := is.clock.Now()
	is.valid = append(is.valid, issued)
	is.needed[issued.signer] = issued.expires
	is.tally.outcome(is.key.name, is.key.answered(issued.version, now))
	is.key.finishReplaced(now.Add(leafLife))
	if is.trusted != nil && !slices.Contains(is.trusted, issued.signer) {
		is.tally.outcome(is.key.name, fmt.Errorf("%w: version %d was not published in advance", validRejected, issued.version))
	}
	if is.revocable && issued.expires.Sub(now) < leafLife-oneDay {
		is.tally.outcome(is.key.name, fmt.Errorf("the certificate is cut short at %s", issued.expires))
	}
	return os.WriteFile(filepath.Join(is.folder, issued.serial), []byte(issued.text), 0o600)
}

// revoke takes a certificate in the middle of its life, which may be from a replaced version.
func (is *decadeIssuer) revoke(c *client.Client) error {
	if !is.revocable || is.round%2 == 0 || len(is.valid) == 0 || is.valid[len(is.valid)/2].revoked {
		return nil
	}
	issued := &is.valid[len(is.valid)/2]
	_, err := c.RevokeIssued(is.t.Context(), &vaultpb.RevokeIssuedRequest{RequestId: is.requestID(), Name: is.key.name, Serial: issued.serial})
	issued.revoked = err == nil
	return err
}

func (is *decadeIssuer) download(name string) ([]byte, error) {
	body, err := is.https("/ca/"+is.key.name+"/-/"+name, "", nil)
	if err != nil {
		return nil, err
	}
	return body, os.WriteFile(filepath.Join(is.folder, name), body, 0o600)
}

// ask runs a program on the files of all unexpired certificates.
func (is *decadeIssuer) ask(name string, args ...string) (harness.Result, error) {
	for _, issued := range is.valid {
		args = append(args, issued.serial)
	}
	return harness.Shell{Dir: is.folder}.Run(is.t.Context(), name, args...)
}

func credentialOf(r *vaultpb.IssuedReply, signer string) issuedCredential {
	return issuedCredential{
		serial: r.GetIssued().GetSerial(), signer: signer, text: r.GetCertificate() + r.GetChain(),
		version: r.GetIssued().GetVersion(), expires: r.GetIssued().GetNotAfter().AsTime(),
	}
}

func (is *decadeIssuer) issueX509(c *client.Client) (none issuedCredential, _ error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return none, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"www.example.com"}}, key)
	if err != nil {
		return none, err
	}
	reply, err := c.IssueX509(is.t.Context(), &vaultpb.IssueX509Request{
		RequestId: is.requestID(), Name: is.key.name, Template: "t",
		Csr: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})),
	})
	if err != nil {
		return none, err
	}
	block, _ := pem.Decode([]byte(reply.GetCertificate()))
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return none, err
	}
	return credentialOf(reply, hex.EncodeToString(leaf.AuthorityKeyId)), nil
}

// pollCRLs counts a version as trusted while it has a CRL, because this relying party accepts no certificate without one.
func (is *decadeIssuer) pollCRLs() (signers []string, _ error) {
	if _, err := is.download("roots.pem"); err != nil {
		return nil, err
	}
	bundle, err := is.download("crls.pem")
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		crl, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(crl.Issuer.CommonName, is.key.name) { // later versions have a suffix
			signers = append(signers, hex.EncodeToString(crl.AuthorityKeyId))
		}
	}
	return signers, err
}

func (is *decadeIssuer) askOpenSSL() (func(issuedCredential) bool, error) {
	args := strings.Fields(fmt.Sprint("verify -CAfile roots.pem -CRLfile crls.pem -crl_check_all -attime ", is.clock.Now().Unix()+1))
	for _, issued := range is.valid {
		args = append(args, "-untrusted", issued.serial)
	}
	r, err := is.ask("openssl", args...)
	// OpenVPN accepts a certificate whose CRL is missing, so no other reason for a refusal is good enough.
	if strings.Count(r.Stderr, "depth lookup") != strings.Count(r.Stderr, "certificate revoked") {
		return nil, fmt.Errorf("%w: %s", validRejected, r.Stderr)
	}
	return func(issued issuedCredential) bool { return strings.Contains(r.Stdout, issued.serial+": OK") }, err
}

// askGnuTLS finds what OpenSSL forgives: GnuTLS keeps one CRL for each issuer's name, and accepts a certificate without one.
func (is *decadeIssuer) askGnuTLS() (func(issuedCredential) bool, error) {
	command := fmt.Sprintf("-f +%d certtool --verify --load-ca-certificate roots.pem --load-crl crls.pem --infile ",
		is.clock.Ahead()/time.Second+1)
	good := map[string]bool{}
	for _, issued := range is.valid {
		r, err := harness.Shell{Dir: is.folder}.Run(is.t.Context(), "faketime", strings.Fields(command+issued.serial)...)
		if err != nil {
			return nil, err
		}
		_, verdict, _ := strings.Cut(r.Stdout, "Chain verification output:")
		good[issued.serial] = strings.HasPrefix(verdict, " Verified.")
		if !good[issued.serial] && !strings.Contains(verdict, "chain is revoked") {
			return nil, fmt.Errorf("%w: %s%s", validRejected, verdict, r.Stderr)
		}
	}
	return func(issued issuedCredential) bool { return good[issued.serial] }, nil
}

func (is *decadeIssuer) issueSSH(c *client.Client) (none issuedCredential, _ error) {
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		return none, err
	}
	public, err := ssh.NewPublicKey(key)
	if err != nil {
		return none, err
	}
	reply, err := c.IssueSSH(is.t.Context(), &vaultpb.IssueSSHRequest{
		RequestId: is.requestID(), Name: is.key.name, Template: "t", PublicKey: string(ssh.MarshalAuthorizedKey(public)),
	})
	if err != nil {
		return none, err
	}
	parsed, _, _, _, err := ssh.ParseAuthorizedKey([]byte(reply.GetCertificate()))
	certificate, ok := parsed.(*ssh.Certificate)
	if !ok {
		return none, errors.Join(errors.New("not an SSH certificate"), err)
	}
	checker := ssh.CertChecker{Clock: is.clock.Now}
	return credentialOf(reply, ssh.FingerprintSHA256(certificate.SignatureKey)), checker.CheckCert("web", certificate)
}

func (is *decadeIssuer) pollSSH() (signers []string, _ error) {
	if _, err := is.download("revoked.krl"); err != nil {
		return nil, err
	}
	keys, err := is.download("ca.pub")
	for line := range strings.Lines(string(keys)) {
		if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
			signers = append(signers, ssh.FingerprintSHA256(key))
		}
	}
	return signers, err
}

func (is *decadeIssuer) askOpenSSH() (func(issuedCredential) bool, error) {
	r, err := is.ask("ssh-keygen", "-Q", "-f", "revoked.krl")
	good := map[string]bool{}
	for line := range strings.Lines(r.Stdout) {
		good[strings.TrimSuffix(strings.Fields(line)[0], ":")] = strings.HasSuffix(line, ": ok\n")
	}
	return func(issued issuedCredential) bool { return good[issued.serial] }, err
}

func (is *decadeIssuer) issueJWT(c *client.Client) (none issuedCredential, _ error) {
	reply, err := c.IssueJWT(is.t.Context(), &vaultpb.IssueJWTRequest{Name: is.key.name, Template: "t"})
	if err != nil {
		return none, err
	}
	token, err := jose.ParseSignedCompact(reply.GetToken(), []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return none, err
	}
	return issuedCredential{
		serial: reply.GetId(), signer: token.Signatures[0].Header.KeyID, text: reply.GetToken(),
		version: reply.GetVersion(), expires: reply.GetNotAfter().AsTime(),
	}, nil
}

func (is *decadeIssuer) keySet() (set jose.JSONWebKeySet, _ error) {
	body, err := os.ReadFile(filepath.Join(is.folder, "jwks.json"))
	if err != nil {
		return set, err
	}
	err = json.Unmarshal(body, &set)
	return set, err
}

func (is *decadeIssuer) pollJWKS() (signers []string, _ error) {
	if _, err := is.download("jwks.json"); err != nil {
		return nil, err
	}
	set, err := is.keySet()
	for _, key := range set.Keys {
		signers = append(signers, key.KeyID)
	}
	return signers, err
}

func (is *decadeIssuer) askJOSE() (func(issuedCredential) bool, error) {
	set, err := is.keySet()
	return func(issued issuedCredential) bool {
		token, err := jose.ParseSignedCompact(issued.text, []jose.SignatureAlgorithm{jose.ES256})
		if err == nil {
			_, err = token.Verify(set)
		}
		return err == nil
	}, err
}
