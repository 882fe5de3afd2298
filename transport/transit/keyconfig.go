package transit

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// superseded is the documented keyword with which min_encryption_version deactivates versions. Release 0.4 wrote only its last word,
// and recognises it by that word. A label would not do, because the caller need not have the right to update the key.
const superseded = vaulttext.MinEncryptionReason

// minEncryption is what min_encryption_version reads as. A value of 1 deactivates nothing, so a label keeps it.
func minEncryption(k *vaultpb.Key) uint32 {
	if labelled(k, firstVersionLabel) {
		return after(k, ended, 1)
	}
	return after(k, ended, 0)
}

// minEncryptionWasSet tells a value that a client wrote from one that follows from a class's dates or an officer's command.
func minEncryptionWasSet(k *vaultpb.Key) bool {
	return labelled(k, firstVersionLabel) || slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		// Release 0.4 may have deactivated any version that lacks the mark of feature level 4.
		mayBeOlder := ended(v) && v.GetCompromisedAt() == nil && !v.GetDeactivatedByCommand()
		return v.GetReason() == superseded || (mayBeOlder && v.GetReason() == "superseded")
	})
}

// rotationPeriod is how often the key really rotates, by its own setting or by its class; 0: on no date.
func rotationPeriod(k *vaultpb.Key) time.Duration {
	i := slices.IndexFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetVersion() == k.GetPrimaryVersion() })
	scheduled := slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetActivateAt() != nil && v.GetActivatedAt() == nil
	})
	if i < 0 || scheduled || k.GetNextRotationAt() == nil {
		return k.GetRotateEvery().AsDuration()
	}
	return k.GetNextRotationAt().AsTime().Sub(k.GetVersions()[i].GetActivatedAt().AsTime())
}

// rotationAsked reads auto_rotate_period.
func (r *request) rotationAsked() time.Duration {
	every := r.period("auto_rotate_period")
	if every != 0 && every < time.Hour {
		r.refuse("auto rotate period must be 0 to disable or at least an hour")
	}
	return every
}

// warnOfRotation says so if the key's class rotates it sooner than the request asked for.
func (r *request) warnOfRotation(k *vaultpb.Key) {
	if is := rotationPeriod(k); k.GetNextRotationAt() != nil && r.has("auto_rotate_period") && is != r.rotationAsked() {
		r.warn("auto_rotate_period is %d seconds, and not what you asked for: in class %s this key rotates next on %s. "+
			"To change that, give the key another class: class=NAME when you create it, the option class of its mount, or conclave key "+
			"set-class. In Terraform, you can also omit auto_rotate_period",
			is/time.Second, k.GetClass(), k.GetNextRotationAt().AsTime().Format(time.DateOnly))
	}
}

// update reads the settings that are not states of versions. It returns nil if none of them changes.
func (r catalog) update(k *vaultpb.Key) *vaultpb.UpdateKeyRequest {
	req := &vaultpb.UpdateKeyRequest{RequestId: newID(), Name: r.key()}
	label := func(name string, wanted bool) {
		if has := labelled(k, name); wanted && !has {
			req.SetLabels = append(req.SetLabels, &vaultpb.Label{Name: name, Value: "true"})
		} else if has && !wanted {
			req.RemoveLabels = append(req.RemoveLabels, name)
		}
	}
	if r.has("deletion_allowed") {
		label(deletionLabel, r.flag("deletion_allowed"))
	}
	if least := r.number("min_encryption_version"); r.has("min_encryption_version") && least <= 1 {
		label(firstVersionLabel, least == 1)
	}
	// A client that writes back the period which it has read changes nothing.
	if every := r.rotationAsked(); r.has("auto_rotate_period") && every != k.GetRotateEvery().AsDuration() && every != rotationPeriod(k) {
		req.RotateEvery = durationpb.New(every)
	}
	switch asked, exportable := r.flag("exportable"), k.GetExportable() == "yes"; {
	case asked && !exportable:
		r.refuse("key %s was created without exportable, or has lost it, and can never be exported. Create a key with another name, and "+
			`pass exportable=true with that request. Terraform cannot, so first set options = { exportable = "true" } on its vault_mount`,
			k.GetName())
	case r.has("exportable") && labelled(k, byMountLabel): // Terraform says only now what the key is to be
		label(byMountLabel, false)
		req.NeverExportable = !asked
	case !asked && exportable && r.has("exportable"):
		r.warn("key %s stays exportable, as in Vault; to forbid its export permanently, run: %s",
			k.GetName(), suggest.Command("conclave key update %s --never-exportable", k.GetName()))
	}
	if r.noBackup(); req.SetLabels == nil && req.RemoveLabels == nil && req.RotateEvery == nil {
		return nil
	}
	return req
}

// checkMinimums refuses minimum versions that Vault refuses, and those that would not be true afterwards.
// It accepts a minimum that a retirement has overtaken, because Terraform writes its unchanged values at the next apply.
func (r catalog) checkMinimums(k *vaultpb.Key, decrypts, encrypts uint32, comesBack func(*vaultpb.KeyVersion) bool) {
	some := func(so func(*vaultpb.KeyVersion) bool) bool { return slices.ContainsFunc(k.GetVersions(), so) }
	setsDecryption, setsEncryption := r.has("min_decryption_version"), r.has("min_encryption_version")
	willDecrypt, willEncrypt := decrypts, encrypts
	if !setsDecryption {
		willDecrypt = after(k, useless, 1)
	}
	if !setsEncryption && setsDecryption && minEncryptionWasSet(k) {
		willEncrypt = minEncryption(k)
	}
	switch {
	case max(decrypts, encrypts) > k.GetPrimaryVersion():
		r.refuse("a minimum version cannot be above the latest key version, which is %d", k.GetPrimaryVersion())
	case willEncrypt != 0 && willEncrypt < willDecrypt:
		r.refuse("min encryption version of %d must be greater than or equal to min decryption version of %d", willEncrypt, willDecrypt)
	case some(func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() < encrypts && stateOf(v).Accepts(fsm.ActionActivate)
	}):
		r.refuse("a version below %d is not active yet, and would encrypt once it is: destroy it first", encrypts)
	case setsDecryption && some(comesBack) && some(func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == k.GetPrimaryVersion() && stopped(v) || byOthers(v)
	}):
		r.refuse("key %s was stopped, and older versions would work again: lower min_decryption_version after it is resumed", k.GetName())
	case some(func(v *vaultpb.KeyVersion) bool { return v.GetVersion() < decrypts && stopped(v) && !useless(v) }):
		r.refuse("a version below %d is suspended for another reason or not active yet, and would decrypt later: "+
			"set min_decryption_version when it is active", decrypts)
	}
}

// configure turns the two minimum versions into states of versions, so that they hold in every protocol.
func (r catalog) configure(ctx context.Context) (any, error) {
	k, err := r.existing(ctx)
	if err != nil {
		return nil, err
	}
	decrypts, encrypts, update := max(r.number("min_decryption_version"), 1), r.number("min_encryption_version"), r.update(k)
	moves := r.has("min_decryption_version")
	comesBack := func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() >= decrypts && below(v) && !doomed(v)
	}
	if r.checkMinimums(k, decrypts, encrypts, comesBack); r.err != nil {
		return nil, r.err
	}
	before := k.GetRevision()
	k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_SUSPEND, retired, func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() < decrypts && !stopped(v)
	})
	if err == nil && moves {
		k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_RESUME, retired, comesBack)
	}
	if err == nil && update != nil {
		reply, refused := r.keys.UpdateKey(ctx, update)
		r.warnings = append(r.warnings, reply.GetWarnings()...)
		k, err = r.recorded(ctx, reply, refused)
	}
	if err == nil { // last, because it cannot be taken back
		k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, superseded, func(v *vaultpb.KeyVersion) bool {
			return v.GetVersion() < encrypts && stateOf(v).After(fsm.ActionDeactivate) == fsm.StateDeactivated
		})
	}
	if err != nil {
		if now, _ := r.getKey(ctx); now.GetRevision() > before {
			err = kind.New(kind.Of(err), kind.Received(err).Error()+"; a part of the settings is in force: read the key", kind.Metadata(err))
		}
		return nil, err
	}
	if is := after(k, useless, 1); moves && is != decrypts {
		r.warn("min_decryption_version is %d, because the versions below it are compromised, destroyed or scheduled for destruction", is)
	}
	if is := after(k, ended, 0); r.has("min_encryption_version") && encrypts < is {
		r.warn("min_encryption_version is %d and only rises, because the versions below it are permanently deactivated", is)
	}
	r.warnOfRotation(k)
	r.warnOfDependants(ctx)
	return r.describe(ctx, k, inForce(k, nil))
}

// trim schedules the destruction of versions that neither encrypt nor decrypt, and are not kept. As in Vault, both
// minimum versions must be set first.
func (r catalog) trim(ctx context.Context) (any, error) {
	k, err := r.existing(ctx)
	if err != nil {
		return nil, err
	}
	switch least, decrypts := r.number("min_available_version"), after(k, below, 1); {
	case least == 0:
		r.refuse("missing min_available_version: it is a version from 1 on")
	case least < after(k, doomed, 0):
		r.refuse("minimum available version cannot be decremented: versions below %d were trimmed", after(k, doomed, 0))
	case least > decrypts:
		r.refuse("minimum available version cannot be greater than min_decryption_version, which has retired the versions below %d. "+
			"Destroy a compromised version with conclave key destroy", decrypts)
	case minEncryption(k) == 0:
		r.refuse("minimum available version cannot be set when minimum encryption version is not set: set min_encryption_version first")
	case least > minEncryption(k):
		r.refuse("minimum available version cannot be greater than min_encryption_version, which is %d", minEncryption(k))
	}
	if r.err != nil {
		return nil, r.err
	}
	least := r.number("min_available_version")
	var trimmed []uint32
	for _, v := range k.GetVersions() {
		if v.GetVersion() >= least || doomed(v) || kept(v) {
			continue
		}
		if err := r.refuseInUse(ctx, v.GetVersion()); err != nil {
			return nil, err
		}
		trimmed = append(trimmed, v.GetVersion())
	}
	for _, version := range trimmed {
		if k, err = r.trimVersion(ctx, version); err != nil {
			return nil, err
		}
	}
	for _, line := range advice.Untrimmed(k, least) {
		r.warn("%s", line)
	}
	r.warnOfDependants(ctx)
	return r.describe(ctx, k, inForce(k, nil))
}

func kept(v *vaultpb.KeyVersion) bool { return v.GetFinish().GetKeptFor() != "" }

// trimVersion schedules the destruction of a version unless it is kept. A trim is a range, so no person has named the version.
func (r catalog) trimVersion(ctx context.Context, version uint32) (*vaultpb.Key, error) {
	reply, refused := r.keys.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{
		RequestId: newID(), Name: r.key(), Version: version, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY, Reason: "trimmed",
		UnlessKept: true,
	})
	if kind.Of(refused) == kind.KeyState { // the reports that the leader has collected for the order may have made the version kept
		nowKept := func(v *vaultpb.KeyVersion) bool { return v.GetVersion() == version && kept(v) }
		if k, err := r.getKey(ctx); err == nil && slices.ContainsFunc(k.GetVersions(), nowKept) {
			return k, nil
		}
	}
	r.restricted = append(r.restricted, version)
	return r.recorded(ctx, reply, refused)
}

// softDeletion is the reason for which soft-delete suspends a key. Restoring ends no other suspension.
const softDeletion = "soft-deleted"

func softDeleted(k *vaultpb.Key) bool {
	return slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == k.GetPrimaryVersion() && v.GetSuspendedFor() == softDeletion
	})
}

func (r catalog) softDelete(ctx context.Context) (any, error) {
	k, err := r.existing(ctx)
	if err == nil && !softDeleted(k) {
		k, err = r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND, softDeletion)
	}
	if err == nil {
		r.warnOfDependants(ctx)
	}
	return r.describe(ctx, k, inForce(k, err))
}

func (r catalog) softRestore(ctx context.Context) (any, error) {
	k, err := r.existing(ctx)
	if err == nil && softDeleted(k) {
		k, err = r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_RESUME, softDeletion)
	}
	return r.describe(ctx, k, inForce(k, err))
}
