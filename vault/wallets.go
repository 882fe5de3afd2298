package vault

import (
	"cmp"
	"context"
	"crypto/sha256"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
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
	err := cmp.Or(ks.mayName(ctx, c, action, n), invalid, spec.CheckRescueAddress(ks.plane.State()))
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
