package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// secrets are the fields of a provider that no file has. The field has_NAME says that there is one. They come from --secrets: a path in
// the file would let anyone who can propose a change have any file of the machine sent to a server of their own.
var secrets = []string{"client_secret", "discovery_token"}

// sectionOf returns the section of the file, and the kind of change.
func sectionOf(a *vaultpb.ForeignAuthority) (section, of string) {
	if a.GetProvider() != nil {
		return "providers", ofProvider
	}
	return "external_cas", ofExternal
}

func (p *Plan) planAuthorities(context.Context) error {
	if p.want.providers == nil && p.want.external == nil {
		return nil
	}
	all, err := p.has.authorities()
	if err != nil {
		return err
	}
	wanted := slices.Concat(p.want.providers, p.want.external)
	for _, want := range wanted {
		have := named(all, want.GetName())
		if err := p.trust(have, want); err != nil {
			_, of := sectionOf(want)
			return invalid(of, want.GetName(), err)
		}
		p.planDenials(have, want)
	}
	for _, have := range all {
		_, of := sectionOf(have)
		managed := of == ofProvider && p.want.providers != nil || of == ofExternal && p.want.external != nil
		if name := have.GetName(); managed && named(wanted, name) == nil {
			c := p.extra(of, name, "trust", name, restricts, func(ctx context.Context) error {
				return errOf(p.client.DistrustAuthority(ctx, &vaultpb.DistrustAuthorityRequest{Name: name, Reason: p.Reason}))
			})
			if c.removesAccess("logins and administrative calls are not recorded"); c.Action != keep {
				c.note("warning", "apply cannot undo this; to trust it again, you need "+returningCommand(of, name))
			}
		}
	}
	return nil
}

// returningCommand trusts a name again that was removed. A file cannot say that the issuer is still the same one.
func returningCommand(of, name string) string {
	if of == ofProvider {
		return suggest.Command("conclave provider add %s --returning", name)
	}
	return suggest.Command("conclave client-cert trust %s --returning", name)
}

// trust treats any change as one that may widen, because the people whom two rules admit cannot be compared.
func (p *Plan) trust(have, want *vaultpb.ForeignAuthority) error {
	section, of := sectionOf(want)
	action, e := create, widens
	if have != nil {
		action, e = update, mixed
		if _, was := sectionOf(have); was != of || have.GetProvider().GetIssuer() != want.GetProvider().GetIssuer() {
			return errors.New("the name belongs to another issuer, and grants and logs identify its users by it: choose another name")
		}
		if was := have.GetProvider().GetSubjectClaim(); was != want.GetProvider().GetSubjectClaim() { // perhaps only a forgotten line
			return errors.New("its subject_claim is " + was + ", and a change is permanent: write that claim, or use conclave provider add")
		}
		if len(differences(forms[section], have, want)) == 0 && !have.GetOutdated() {
			return nil
		}
	}
	sent, err := p.withSecrets(want)
	if err != nil {
		return err
	}
	c := p.add(of, want.GetName(), action, e, p.sends(func(ctx context.Context, reason string) error {
		_, err := p.client.TrustAuthority(ctx, &vaultpb.TrustAuthorityRequest{Authority: sent, Reason: reason})
		if have == nil && kind.Of(err) == kind.AlreadyExists {
			return kind.New(kind.AlreadyExists, "the name was used before, and grants and labels may still name its users: if the issuer "+
				"is the same, run "+returningCommand(of, want.GetName())+" with its settings; otherwise choose another name", nil)
		}
		return err
	})).compare(forms[section], have, want).provide(subject(ofAuthority, want.GetName()))
	if have != nil {
		c.extends = extension{authority: want.GetName(), mayRestrict: true}
	}
	if have.GetOutdated() {
		c.note("outdated", "it admits no one since the cluster was restored, and is set again")
	}
	renames := have.GetIdentity() != want.GetIdentity() || have.GetMatch() != want.GetMatch() ||
		have.GetProvider().GetIdentityClaim() != want.GetProvider().GetIdentityClaim()
	if renames && slices.ContainsFunc(have.GetDenied(), func(d *vaultpb.Denial) bool { return d.GetIdentity() != "" }) {
		c.note("denied", "clients that are denied by name may get other names")
	}
	if have.GetProvider() != nil {
		c.note("sessions", "all are revoked").Changes[len(c.Changes)-1].Widens = false
	}
	return nil
}

// withSecrets returns what is sent. The cluster keeps no secret of a provider that is replaced, so each must be given again.
func (p *Plan) withSecrets(want *vaultpb.ForeignAuthority) (*vaultpb.ForeignAuthority, error) {
	sent := proto.CloneOf(want)
	if sent.Denied = nil; sent.GetProvider() == nil || p.DryRun {
		return sent, nil
	}
	m := sent.GetProvider().ProtoReflect()
	for _, name := range secrets {
		if !m.Get(m.Descriptor().Fields().ByName(protoreflect.Name("has_" + name))).Bool() {
			continue
		}
		file := want.GetName() + "." + name
		if p.Secrets == "" {
			return nil, fmt.Errorf("it has a secret that must be given: pass --secrets DIR, with the file %s in that directory", file)
		}
		secret, err := p.Host.ReadSecret(filepath.Join(p.Secrets, file))
		if err != nil {
			return nil, err
		}
		m.Set(m.Descriptor().Fields().ByName(protoreflect.Name(name)), protoreflect.ValueOfString(secret))
	}
	return sent, nil
}

func (p *Plan) planDenials(have, want *vaultpb.ForeignAuthority) {
	name := want.GetName()
	_, of := sectionOf(want)
	keyOf := func(d *vaultpb.Denial) [2]string {
		identity := d.GetIdentity()
		if of == ofProvider {
			identity = folded(fsm.Who(name + "/" + identity))
		}
		return [2]string{pki.SerialOf(d.GetSerial()), identity}
	}
	had, wanted := grouped(have.GetDenied(), keyOf), grouped(want.GetDenied(), keyOf)
	deny := func(d *vaultpb.Denial, undo bool, own string) (string, func(context.Context) error) {
		req := &vaultpb.DenyForeignRequest{Name: name, Identity: d.GetIdentity(), Undo: undo}
		if d.GetSerial() != "" {
			req.Serial = "0x" + d.GetSerial()
		}
		return name + "/" + req.GetIdentity() + req.GetSerial(), p.sends(func(ctx context.Context, reason string) error {
			req.Reason = cmp.Or(own, reason)
			return errOf(p.client.DenyForeign(ctx, req))
		})
	}
	for _, d := range want.GetDenied() {
		if who, write := deny(d, false, d.GetReason()); had[keyOf(d)] == nil {
			p.add(of, name, update, restricts, write).note("denied", "add "+who).need(subject(ofAuthority, name)).denies = who
		}
	}
	for _, d := range have.GetDenied() {
		if who, write := deny(d, true, ""); wanted[keyOf(d)] == nil {
			what := fmt.Sprintf("the denial of %s (reason %q)", who, d.GetReason())
			if c := p.extraDenial(of, name, "denied", what, who, write); c.Action != keep {
				c.Action = update
			}
		}
	}
}
