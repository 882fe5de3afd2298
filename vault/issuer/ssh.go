package issuer

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// maxSSHLine bounds a public key or a certificate as files have it.
const maxSSHLine = 64 << 10

const (
	// lowestSerial and 62 random bits make a serial number. It is never 0, which no KRL can name, and always has the same length.
	lowestSerial = 1 << 62
	// serialTries is enough to miss the ranges of an imported KRL, unless they cover most serial numbers.
	serialTries = 16
	// maxAccount is the length of a login name on Linux.
	maxAccount = 255
)

var sshExtensions = []string{
	"permit-pty", "permit-port-forwarding", "permit-agent-forwarding", "permit-X11-forwarding", "permit-user-rc", "no-touch-required",
}

// normalAccount accepts any name that people can read, as OpenSSH does. The exceptions are what some releases of sshd take for a list or a
// pattern.
func normalAccount(value string) (string, error) {
	readable := utf8.ValidString(value) && value == strings.TrimSpace(value) &&
		!strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) })
	if value == "" || len(value) > maxAccount || !readable || strings.ContainsAny(value, ",*?") || value[0] == '!' {
		return "", fmt.Errorf("%.80q is not a valid account name: use up to %d bytes of printable text, without a comma, a wildcard or a "+
			"leading exclamation mark", value, maxAccount)
	}
	return value, nil
}

// forUsers tells the two kinds of templates apart. None is for both.
func forUsers(t fsm.Template) bool { return len(valuesOf(t.Names, "user")) > 0 }

func checkSSHTemplate(t fsm.Template) error {
	if err := checkPatterns(t.Names, "user", "host", "ip"); err != nil {
		return err
	}
	switch {
	case len(t.Policies) > 0 || t.Wildcards:
		return errors.New("policies and wildcards apply only to X.509")
	case forUsers(t) && len(valuesOf(t.Names, "user")) < len(t.Names):
		return errors.New("it must be either for users (user:) or for hosts (host:, ip:): create two templates")
	case !forUsers(t) && len(t.Usages)+len(t.Fixed) > 0:
		return errors.New("a host certificate cannot have extensions or options")
	}
	_, err := permissionsOf(t)
	return err
}

// permissionsOf reads usages as extensions, and fixed values as critical options. An unknown option would make sshd refuse the certificate, and a misspelt extension would do nothing.
func permissionsOf(t fsm.Template) (ssh.Permissions, error) {
	p := ssh.Permissions{CriticalOptions: map[string]string{}, Extensions: map[string]string{}}
	for _, name := range t.Usages {
		if !slices.Contains(sshExtensions, name) {
			return p, fmt.Errorf("%.40q is not a usage; use %s", name, strings.Join(sshExtensions, ", "))
		}
		p.Extensions[name] = ""
	}
	for _, o := range t.Fixed {
		switch _, twice := p.CriticalOptions[o.Name]; {
		case twice:
			return p, fmt.Errorf("%s is set twice", o.Name)
		case o.Name == "force-command" && strings.TrimSpace(o.Value) != "":
		case o.Name == "verify-required" && o.Value == "yes":
			o.Value = ""
		case o.Name == "source-address":
			for network := range strings.SplitSeq(o.Value, ",") {
				if err := policy.CheckNetwork(network); err != nil {
					return p, fmt.Errorf("source-address: %w", err)
				}
			}
		default:
			return p, fmt.Errorf("%.80q is not an option; use force-command=COMMAND, source-address=NETWORK,NETWORK or verify-required=yes",
				o.Name+"="+o.Value)
		}
		p.CriticalOptions[o.Name] = o.Value
	}
	return p, nil
}

// readSSHLine parses exactly one line, and also returns it in OpenSSH's form. The library would skip lines that it cannot read.
func readSSHLine(text string) (ssh.PublicKey, string, error) {
	line, err := textfile.OpenSSHLine([]byte(text))
	if err != nil {
		return nil, "", invalid("%w", err)
	}
	if text = strings.TrimSpace(string(line)); len(text) <= maxSSHLine && !strings.ContainsAny(text, "\r\n") {
		if key, _, options, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil && len(options) == 0 {
			return key, text, nil
		}
	}
	return nil, "", invalid("this is not an OpenSSH public key or certificate: give one line, as in id_ed25519.pub")
}

func isFIDO(key ssh.PublicKey) bool {
	return key.Type() == ssh.KeyAlgoSKED25519 || key.Type() == ssh.KeyAlgoSKECDSA256
}

// readSSHKey accepts a public key that may be in a certificate.
func readSSHKey(text string) (ssh.PublicKey, error) {
	key, _, err := readSSHLine(text)
	if err != nil || isFIDO(key) {
		return key, err
	}
	plain, is := key.(ssh.CryptoPublicKey)
	if !is {
		return nil, invalid("this is a certificate; give the public key itself, such as id_ed25519.pub")
	}
	return key, strong(plain.CryptoPublicKey())
}

// principals returns the names that the template allows. There is at least one: a certificate without any is good for everybody.
func (j job) principals(asked []string) (names []string, err error) {
	for _, value := range asked {
		kind := "host"
		if _, err := netip.ParseAddr(value); forUsers(j.template) {
			kind = "user"
		} else if err == nil {
			kind = "ip"
		}
		names = append(names, kind+":"+value)
	}
	if len(asked) == 0 {
		if names = append(j.named("user"), j.named("host")...); len(names) == 0 {
			return nil, invalid("template %s has no default name for you: specify the principals; see %s", j.template.Name,
				suggest.Command("conclave ca show %s", j.Key))
		}
	}
	if names, err = normalNames(names, "user", "host", "ip"); err != nil {
		return nil, err
	}
	return names, j.checkNames(names)
}

// IssueSSH signs a certificate for a public key (OpenSSH's PROTOCOL.certkeys). The order's names are principals, without a kind: the template says whether they are accounts or hosts.
func (k *Keeper) IssueSSH(ctx context.Context, c policy.Principal, id fsm.RequestID, o Order, publicKey string) (Certificate, error) {
	j, err := k.beginCertificate(ctx, c, fsm.IssuesSSH, o)
	if err != nil {
		return Certificate{}, err
	}
	names, err := j.principals(o.Names)
	if err != nil {
		return Certificate{}, err
	}
	next := &ssh.Certificate{CertType: ssh.HostCert, KeyId: string(fsm.WhoOf(c.ID)), ValidAfter: uint64(j.now.Add(-backdate).Unix()), ValidBefore: uint64(j.now.Add(j.life).Unix())}
	if forUsers(j.template) {
		next.CertType = ssh.UserCert
	}
	next.ValidPrincipals = slices.Concat(valuesOf(names, "user"), valuesOf(names, "host"), valuesOf(names, "ip"))
	if next.Key, err = readSSHKey(publicKey); err != nil {
		return Certificate{}, err
	}
	if next.Permissions, err = permissionsOf(j.template); err != nil {
		return Certificate{}, invalid("template %s: %w", j.template.Name, err)
	}
	if _, demanded := next.CriticalOptions["verify-required"]; demanded && !isFIDO(next.Key) { // sshd would ignore the option
		return Certificate{}, invalid("template %s is for FIDO keys; create one with: ssh-keygen -t ed25519-sk -O verify-required",
			j.template.Name)
	}
	draft := fsm.Issued{Key: j.Key, Version: j.Record.Primary, Template: j.template.Name, Names: names, NotAfter: fsm.TimeOf(j.now.Add(j.life)), Subject: sha256.Sum256(next.Key.Marshal())}
	sign := func(draft *fsm.Issued) error { return k.certifySSH(ctx, j, next, draft) }
	issued, err := k.record(ctx, c, id, []any{o, publicKey}, draft, sign,
		func(signed fsm.Issued) fsm.Command { return fsm.Issue{Issued: signed, Template: j.template.Revision} })
	if who := string(fsm.WhoOf(c.ID)); err == nil && next.KeyId != who {
		issued.Warning = fmt.Sprintf("the certificate has the key ID %q, because the KRL of %s revokes %q", next.KeyId, j.Key, who)
	}
	return issued, err
}

// identify gives a certificate its serial number, and another key ID if its own is revoked. Servers must not refuse a new certificate for
// a revocation that was meant for one from before the import.
func (j job) identify(next *ssh.Certificate, version fsm.Version) error {
	revoked, err := j.revokedByKRL()
	if err != nil {
		return err
	}
	if revoked.RevokesKey(next.Key) {
		return fmt.Errorf("%w: the KRL of %s revokes this public key: generate another key", guard.ErrKeyState, j.Key)
	}
	v, _ := j.Record.Version(version)
	ca := sshKeyOf(v)
	if ca == nil {
		return fmt.Errorf("%w: %s version %d is %s and cannot sign", guard.ErrKeyState, j.Key, version, v.State)
	}
	for n, who := 2, next.KeyId; revoked.RevokesKeyID(ca, next.KeyId); n++ {
		next.KeyId = fmt.Sprintf("%s#%d", who, n)
	}
	for range serialTries {
		var random [8]byte
		rand.Read(random[:])
		if next.Serial = binary.BigEndian.Uint64(random[:])>>2 | lowestSerial; !revoked.RevokesSerial(ca, next.Serial) {
			return nil
		}
	}
	return fmt.Errorf("%w: an imported KRL revokes the serial numbers that version %d of %s would give: run %s", guard.ErrKeyState,
		version, j.Key, suggest.Command("conclave key rotate %s", j.Key))
}

// certifySSH has a certificate signed, and puts it into the draft.
func (k *Keeper) certifySSH(ctx context.Context, j job, next *ssh.Certificate, draft *fsm.Issued) error {
	var spki []byte
	if plain, is := next.Key.(ssh.CryptoPublicKey); is {
		spki, _ = x509.MarshalPKIXPublicKey(plain.CryptoPublicKey()) // it knows every kind that readSSHKey accepts
	}
	if err := j.admits(draft, spki, j.caller); err != nil {
		return err
	}
	if err := j.identify(next, draft.Version); err != nil {
		return err
	}
	key, err := k.signer(ctx, j.Issuer, j.use(draft.Version, draft.Names, next.Key.Marshal()))
	if err != nil {
		return err
	}
	by, err := ssh.NewSignerFromSigner(key)
	if err == nil && by.PublicKey().Type() == ssh.KeyAlgoRSA {
		by, err = ssh.NewSignerWithAlgorithms(by.(ssh.AlgorithmSigner), []string{ssh.KeyAlgoRSASHA512})
	}
	if err != nil {
		return key.failed(err)
	}
	if err := next.SignCert(rand.Reader, by); err != nil {
		return key.failed(err)
	}
	draft.Serial, draft.Certificate = strconv.FormatUint(next.Serial, 10), next.Marshal()
	return nil
}

func sshLine(certificate []byte) string {
	parsed, err := ssh.ParsePublicKey(certificate)
	if err != nil {
		return ""
	}
	return string(ssh.MarshalAuthorizedKey(parsed))
}

// sshKeyOf is the public half of a version; nil if that is gone.
func sshKeyOf(v fsm.KeyVersion) ssh.PublicKey {
	key, err := ssh.NewPublicKey(publicOf(v))
	if err != nil {
		return nil
	}
	return key
}

// publishedSSH makes the files of sshd and ssh. The KRL revokes each version that the other two lack, so it alone brings all bad news.
func (k *Keeper) publishedSSH(ctx context.Context, i Issuer, file string, _ []byte) (Document, error) {
	prefix, isText := map[string]string{"-/ca.pub": "", "-/known_hosts": "@cert-authority * "}[file]
	if !isText && file != "-/revoked.krl" {
		return Document{}, i.noFile(file, "-/ca.pub, -/known_hosts and -/revoked.krl")
	}
	if err := i.notHeld(); err != nil {
		return Document{}, err
	}
	now, needed, serials := fsm.TimeOf(k.now(ctx)), map[fsm.Version]bool{}, map[fsm.Version][]uint64{}
	list := krl.Header(i.Revocations, max(i.RevokedAt, i.Record.CreatedAt).Time(), string(i.Key))
	// The certificates decide only whether a deactivated version is still trusted, and what the KRL revokes.
	anyDeactivated := slices.ContainsFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return v.State == fsm.StateDeactivated })
	for c := range i.State.Issuers().IssuedBy(i.Key, "") {
		if isText && !anyDeactivated {
			break
		}
		if !c.Revoked() {
			if anyDeactivated && c.NotAfter.After(now) {
				needed[c.Version] = true
			}
			continue
		}
		switch serial, err := strconv.ParseUint(c.Serial, 10, 64); {
		case c.KRL != nil:
			list = append(list, c.KRL.Sections...)
		case err == nil && serial != 0: // with 0 sshd would refuse the list, and so everybody: see serialZeroWarnings
			serials[c.Version] = append(serials[c.Version], serial)
		}
	}
	var lines []byte
	var entries []krl.Entry
	for _, v := range i.Record.Versions {
		key := sshKeyOf(v)
		switch {
		case key == nil:
		case !i.vouchesFor(v, needed[v.Version] || v.TrustedUntil.After(now)):
			entries = append(entries, krl.OfKey(key))
		default:
			lines = fmt.Appendf(lines, "%s%s %s@%d\n", prefix, bytes.TrimSpace(ssh.MarshalAuthorizedKey(key)), i.Key, v.Version)
			entries = append(entries, krl.OfSerials(key, serials[v.Version]...)...)
		}
	}
	if isText {
		return Document{ContentType: "text/plain; charset=utf-8", Body: lines}, nil
	}
	return Document{ContentType: "application/octet-stream", Body: append(list, krl.Sections(entries...)...)}, nil
}
