package vault

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// CreateWallet creates a wallet's key. If w holds wrapped material, it imports the key as Import does. Otherwise it generates the key.
func (ks *Keys) CreateWallet(
	ctx context.Context, c policy.Principal, id fsm.RequestID, n NewKey, spec wallet.Spec, w Wrapped,
) (fsm.Result, error) {
	imports, action := w.ImportKey != "" || len(w.Bytes) > 0, fsm.ActionOf(fsm.CreateKey{})
	if imports {
		action = importAction
	}
	spec, algorithm, invalid := spec.Normal(imports)
	n.Algorithm, n.Labels = algorithm, sorted(ks.plane.State().NormalLabels(n.Labels))
	// A refusal for missing rights takes precedence over the other errors. All checks come before the import, which uses up the import key.
	err := cmp.Or(ks.mayName(ctx, c, action, n), invalid, ks.checkChainLevel(spec.Chain))
	if err != nil {
		return fsm.Result{}, err
	}
	made := imported{ID: newKeyID()}
	if imports {
		made, err = ks.importKeyMaterial(ctx, importQuery{Caller: c, RequestID: id, Name: n.Name, Algorithm: n.Algorithm}, w)
	} else {
		made.Material, err = ks.generate(ctx, n.Name, hsm.Binding{KeyID: string(made.ID), Version: 1, Algorithm: n.Algorithm}, false)
	}
	if err != nil {
		return fsm.Result{}, err
	}
	create := n.command(made.ID, made.Material)
	if create.Wallet, err = spec.For(made.Material.PublicKey); err != nil {
		return fsm.Result{}, err
	}
	var cmd fsm.Command = create
	if imports {
		cmd = fsm.ImportKey{Key: create, ImportKey: made.From}
	}
	return ks.plane.Write(ctx, c, id, []any{n, spec, w.ImportKey, sha256.Sum256(w.Bytes)}, cmd)
}

// checkChainLevel refuses a wallet for a blockchain that needs a higher feature level, with an error that names the level. The state
// machine cannot give that error, because it must answer exactly as older releases do, and they do not know the blockchain. The minimum
// level for wallets in general is checked later, with the command.
func (ks *Keys) checkChainLevel(f fsm.Family) error {
	if s := ks.plane.State(); !slices.Contains(fsm.Families(s.FeatureLevel()), f) {
		return control.Refusal(s.Requires(f.Level(), "a wallet for "+string(f)))
	}
	return nil
}
