package transit

import (
	"cmp"
	"context"
	"encoding/pem"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sshEngine answers the requests of the SSH engine. As in the PKI engine, the mount is a CA's name and a role is a template.
type sshEngine struct{ *request }

func certType(t *vaultpb.Template) string {
	if len(ofKind(t.GetNames(), "user:")) > 0 {
		return "user"
	}
	return "host"
}

// permissions are the extensions and the critical options of every certificate of a template.
func permissions(t *vaultpb.Template) (extensions, options map[string]string) {
	extensions, options = map[string]string{}, map[string]string{}
	for _, name := range t.GetUsages() {
		extensions[name] = ""
	}
	for _, o := range t.GetFixed() {
		if options[o.GetName()] = o.GetValue(); o.GetName() == "verify-required" {
			options[o.GetName()] = ""
		}
	}
	return extensions, options
}

// order reads the parameters. The template fixes a certificate's type, extensions and options, and its key id names the caller, so a
// request may only repeat these.
func (r sshEngine) order(ctx context.Context) (*vaultpb.IssueSSHRequest, error) {
	o := &vaultpb.IssueSSHRequest{RequestId: newID(), Name: r.name, Template: r.role(), Principals: r.texts("valid_principals")}
	if ttl := r.period("ttl"); ttl > 0 {
		o.Life = durationpb.New(ttl)
	}
	kind, id, extensions, options := r.text("cert_type"), r.text("key_id"), r.pairs("extensions"), r.pairs("critical_options")
	if err := authority(r).strict(); err != nil {
		return nil, err
	}
	if kind != "" || len(extensions)+len(options) > 0 {
		t, err := authority(r).template(ctx)
		if err != nil {
			return nil, err
		}
		switch fixedExtensions, fixedOptions := permissions(t); {
		case kind != "" && kind != certType(t):
			r.refuse("cert_type must be %s: template %s issues no other certificates", certType(t), t.GetName())
		case len(extensions) > 0 && !maps.Equal(extensions, fixedExtensions):
			r.refuse("extensions must be left out, or be exactly those of template %s: %v", t.GetName(), t.GetUsages())
		case len(options) > 0 && !maps.Equal(options, fixedOptions):
			r.refuse("critical_options must be left out, or be exactly those of template %s: %v", t.GetName(), fixedOptions)
		}
	}
	if id != "" {
		self, err := r.self(ctx)
		if err != nil {
			return nil, err
		}
		if id != self.GetWho() {
			r.refuse("setting key_id is not allowed: a certificate's key id names the caller, %s", self.GetWho())
		}
	}
	return o, r.err
}

func (r sshEngine) certify(ctx context.Context, o *vaultpb.IssueSSHRequest) (object, error) {
	reply, err := r.issuers.IssueSSH(ctx, o)
	if err != nil {
		return nil, err
	}
	if reply.GetWarning() != "" {
		r.warn("%s", reply.GetWarning())
	}
	serial, err := strconv.ParseUint(reply.GetIssued().GetSerial(), 10, 64)
	return object{"signed_key": reply.GetCertificate(), "serial_number": strconv.FormatUint(serial, 16)}, err
}

func (r sshEngine) sign(ctx context.Context) (any, error) {
	public := strings.TrimSpace(r.text("public_key"))
	if wire, err := std.DecodeString(public); err == nil { // Vault also takes the key without its type in front
		if key, err := ssh.ParsePublicKey(wire); err == nil {
			public = key.Type() + " " + public
		}
	}
	o, err := r.order(ctx)
	if err != nil {
		return nil, err
	}
	o.PublicKey = public
	return r.certify(ctx, o)
}

func (r sshEngine) issue(ctx context.Context) (any, error) {
	asked := keyType{cmp.Or(r.text("key_type"), "rsa"), int(r.number("key_bits"))}
	if asked.family == "ed25519" { // Vault ignores key_bits here
		asked.bits = 0
	}
	if asked == (keyType{family: "rsa"}) { // the default of Vault's SSH engine, whose PKI engine takes 2048
		asked.bits = 4096
	}
	authority(r).generator(asked) // a bad request is refused before any call
	o, err := r.order(ctx)
	if err != nil {
		return nil, err
	}
	if err := authority(r).mayIssue(ctx, func() error { _, err := r.issuers.IssueSSH(ctx, o); return err }); err != nil {
		return nil, err
	}
	key, _, err := authority(r).generate(ctx, asked)
	if err != nil {
		return nil, err
	}
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	private, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return nil, err
	}
	defer clear(private.Bytes)
	o.PublicKey = string(ssh.MarshalAuthorizedKey(public))
	answer, err := r.certify(ctx, o)
	if err != nil {
		return nil, err
	}
	answer["private_key"], answer["private_key_type"] = string(pem.EncodeToMemory(private)), public.Type()
	return answer, nil
}

// trusted returns one line for each version of the CA's key that servers must trust.
func (r sshEngine) trusted(ctx context.Context) ([]byte, error) {
	reply, err := r.issuers.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: r.name, File: "-/ca.pub"})
	return reply.GetBody(), err
}

func (r sshEngine) publicKey(ctx context.Context) (any, error) {
	lines, err := r.trusted(ctx)
	return document{"text/plain", lines}, err
}

func (r sshEngine) readCA(ctx context.Context) (any, error) {
	lines, err := r.trusted(ctx)
	return object{"public_key": string(lines)}, err
}

func describeSSHRole(t *vaultpb.Template) object {
	extensions, options := permissions(t)
	hosts := slices.Concat(ofKind(t.GetNames(), "host:"), ofKind(t.GetNames(), "ip:"))
	return object{
		"key_type": "ca", "allowed_names": t.GetNames(), "ttl": t.GetLife().GetSeconds(), "max_ttl": t.GetMaxLife().GetSeconds(),
		"allow_user_certificates": certType(t) == "user", "allowed_users": strings.Join(ofKind(t.GetNames(), "user:"), ","),
		"allow_host_certificates": certType(t) == "host", "allowed_domains": strings.Join(hosts, ","),
		"default_extensions": extensions, "default_critical_options": options, "allow_user_key_ids": false,
	}
}
