package advice

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Lasting says what a change ends that nothing brings back; empty if it ends nothing so.
func Lasting(req *vaultpb.ChangeKeyRequest) string {
	what := "Key " + req.GetName()
	if v := req.GetVersion(); v != 0 {
		what = fmt.Sprintf("Version %d of key %s", v, req.GetName())
	}
	switch req.GetAction() {
	case vaultpb.KeyAction_KEY_ACTION_REVOKE, vaultpb.KeyAction_KEY_ACTION_COMPROMISE, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE:
	default:
		return ""
	}
	if compromises(req) && req.GetRefuseSignatures() {
		return what + " will be permanently marked as compromised, and none of its signatures or MACs will verify again, not even genuine ones."
	} else if compromises(req) {
		return what + " will be permanently marked as compromised: it can no longer protect data, " +
			"and the data that it protected is considered exposed."
	}
	return what + " will be deactivated permanently: it can no longer sign or encrypt; " +
		"the data that it protected can still be read, unless it is suspended or its recipient period is over."
}

// compromises reports whether a change, for its reason, records a compromise.
func compromises(req *vaultpb.ChangeKeyRequest) bool {
	if req.GetAction() == vaultpb.KeyAction_KEY_ACTION_REVOKE {
		r, err := fsm.ParseRevocation(req.GetReason())
		return err == nil && r.Compromises()
	}
	return req.GetAction() == vaultpb.KeyAction_KEY_ACTION_COMPROMISE
}

// locksOut says that the destruction of an SSH CA's version takes effect before its waiting period. It is empty for other keys.
func locksOut(k *vaultpb.Key, version uint32) string {
	ending := versionsIn(k, version, func(s fsm.KeyState) bool { return s == fsm.StateDeactivated })
	if k.GetIssues() != string(fsm.IssuesSSH) || len(ending) == 0 {
		return ""
	}
	undo := suggest.Command("conclave key cancel-destroy %s", k.GetName())
	if version != 0 {
		undo = suggest.Command("conclave key cancel-destroy %s --version %d", k.GetName(), version)
	}
	return fmt.Sprintf("Anyone who still uses a certificate from version %s of %s is locked out at once, when servers next refresh "+
		"their files, and not after the waiting period.\nDuring that period, this restores their access: %s",
		strings.Join(ending, " or "), k.GetName(), undo)
}

// WhatStops looks at the key before it is compromised, or an SSH CA before it is destroyed, and says which versions stop and what does
// not. It is empty for other changes, and if nothing stops.
func WhatStops(ctx context.Context, c vaultpb.KeysClient, req *vaultpb.ChangeKeyRequest) (string, error) {
	if req.GetAction() == vaultpb.KeyAction_KEY_ACTION_DESTROY {
		reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()}) // the change itself reports a failure
		return locksOut(reply.GetKey(), req.GetVersion()), nil
	}
	if !compromises(req) {
		return "", nil
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()})
	if kind.Of(err) == kind.Denied { // a deny may hide the key from somebody who may report its theft
		return "cannot tell which versions stop, because you may not read this key", nil
	} else if err != nil {
		return "", err
	}
	k, version := reply.GetKey(), req.GetVersion()
	stops := versionsIn(k, version, func(s fsm.KeyState) bool { return s.After(fsm.ActionCompromise) == fsm.StateCompromised })
	if len(stops) == 0 {
		return Unrecognised(k, version), nil
	}
	kept := "what they encrypted or authenticated stays readable for administrators and anyone who is granted key.exception, with a " +
		"reason that is logged (--reason)"
	if hsm.Algorithm(k.GetAlgorithm()).Family() == hsm.FamilySign {
		kept = "their signatures verify only for a caller who gives a reason, which is logged (--reason)"
		if req.GetRefuseSignatures() {
			kept = "no signature verifies under them any more"
		}
	}
	if k.GetIssues() == string(fsm.IssuesX509) {
		kept = "each parent in this cluster lists the certificates that it has recorded for them on its CRL, so verifiers that check " +
			"it refuse all that they have issued.\nVerifiers accept an attacker's certificates until any other parent revokes this " +
			"CA, or, if it is a root, until they remove it; " + suggest.Command("conclave incident %s", k.GetName()) + " shows how.\n" +
			"This cluster immediately refuses all clients that chain to this CA and are admitted by a client-cert trust rule"
	}
	if !k.GetPublicOnly() && slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetOrigin() == "imported" || v.GetExportedAt() != nil }) {
		kept += ".\nCopies of it under other names are disabled too, and so are logins that depend on it"
	}
	next := "Create a new version with: " + suggest.Command("conclave key rotate %s", k.GetName())
	replaced := version != 0 && version != k.GetPrimaryVersion() && fsm.StateNamed(k.GetState()) == fsm.StateActive
	if successor := publishedSuccessor(k); successor != 0 && version == k.GetPrimaryVersion() && k.GetRollsOver() {
		next = fmt.Sprintf("Version %d is published, and takes over at once", successor)
	}
	if replaced || MayHoldFunds(k) || KindOf(k).Rotation < fsm.RotatesByHand {
		next = "For the next steps, run: " + suggest.Command("conclave incident %s", k.GetName())
	}
	return strings.TrimSpace(fmt.Sprintf("%d of %d versions of key %s will be disabled permanently (%s), and this cannot be undone: "+
		"they can no longer be used for signing, encryption or key agreement;\n%s.\n%s\n%s",
		len(stops), len(k.GetVersions()), k.GetName(), strings.Join(stops, ", "), kept, next, Unrecognised(k, version))), nil
}

// versionsIn lists the numbers of a key's versions whose state matches; of one version only, unless that is 0.
func versionsIn(k *vaultpb.Key, version uint32, matches func(fsm.KeyState) bool) (numbers []string) {
	for _, v := range k.GetVersions() {
		if (version == 0 || v.GetVersion() == version) && matches(fsm.StateNamed(v.GetState())) {
			numbers = append(numbers, fmt.Sprint(v.GetVersion()))
		}
	}
	return numbers
}

// Unrecognised says of which versions the cluster would not know a copy if their theft were reported now; empty if there is none. Version 0: of the whole key.
func Unrecognised(k *vaultpb.Key, version uint32) string {
	pair := hsm.Algorithm(k.GetAlgorithm()).Asymmetric() // it keeps its public key until the end
	gone := versionsIn(k, version, func(s fsm.KeyState) bool { return s == fsm.StateDestroyed || s == fsm.StateDestroying && !pair })
	if len(gone) == 0 {
		return ""
	}
	return fmt.Sprintf("warning: nothing is left of version %s of %s by which to recognise a copy: report each copy yourself, and do not import it again", strings.Join(gone, ", "), k.GetName())
}
