package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// checkedRequest is a request that can carry the checks of Vault's API.
type checkedRequest interface {
	GetName() string
	GetChecks() *vaultpb.VaultChecks
}

// confirmChecks is the field checked of a reply.
func confirmChecks(r checkedRequest) *bool {
	if r.GetChecks() == nil {
		return nil
	}
	return new(true)
}

// checkForVault makes the checks that a request for op carries, if any. It leaves a missing key to the use, which also records the attempt.
func (a answering) checkForVault(ctx context.Context, c policy.Principal, op fsm.Action, r checkedRequest) error {
	checks := r.GetChecks()
	if checks == nil {
		return nil
	}
	policy.Note(ctx, op)
	if err := a.checkMount(ctx, c, checks); err != nil || (!checks.GetWithoutContext() && checks.GetAlgorithm() == "") {
		return err
	}
	k, _, err := a.vault.Control.Key(ctx, c, fsm.KeyName(r.GetName()))
	if errors.Is(err, guard.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return checkKey(&k, checks)
}

// checkMount refuses a disabled mount. It reads this node's state, for the reason that vault.Keys.MountSwitches gives.
func (a answering) checkMount(ctx context.Context, c policy.Principal, checks *vaultpb.VaultChecks) error {
	if checks == nil {
		return nil
	}
	if m := a.vault.Control.State().Mount(checks.GetFolder()); m == nil || !m.Disabled {
		return nil
	}
	if err := a.vault.Control.AuthorizeHere(ctx, c, fsm.ListKeys); err != nil {
		return err
	}
	return kind.New(kind.NotFound, "the mount is disabled", map[string]string{kind.MetaNoRoute: "true"})
}

// checkKey refuses a key that the caller may read, and that does not fit the request.
func checkKey(k *fsm.Key, checks *vaultpb.VaultChecks) error {
	refuse := func(meta map[string]string, format string, args ...any) error { // any: as in fmt
		return kind.New(kind.InvalidArgument, fmt.Sprintf(format, args...), meta)
	}
	derived := k.Derivation != fsm.DerivationNone || slices.Contains(k.Labels, fsm.Label{Name: vaulttext.DerivedLabel, Value: "true"})
	switch {
	case checks == nil:
	case !k.Kind().IsVisibleTo(fsm.ProtocolVault):
		return refuse(nil, "key %s is %s, and Vault's API cannot use such a key", k.Name, k.Kind().Noun)
	case checks.GetWithoutContext() && derived:
		return refuse(nil, "missing 'context' for key derivation: key %s was created with derived=true", k.Name)
	case checks.GetAlgorithm() != "" && checks.GetAlgorithm() != k.Algorithm:
		return refuse(map[string]string{kind.MetaAlgorithm: k.Algorithm}, "key %s is for %s", k.Name, k.Algorithm)
	}
	return nil
}
