package vault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// importKeyMaterial unwraps a client's key material, and returns it in the form that the catalog stores. It also tries the key on the other
// nodes. Every import of a private or secret key goes through receive.
func (ks *Keys) importKeyMaterial(ctx context.Context, q importQuery, w Wrapped) (imported, error) {
	if (w.Source == "") != (w.Version == 0) {
		return imported{}, fmt.Errorf("%w: a moved version needs both its source and its number there", control.ErrInvalid)
	}
	q.ImportKey, q.Wrapped, q.Form, q.Version = w.ImportKey, w.Bytes, w.Form, w.Version
	made, err := ks.askHolder(ctx, q)
	if err != nil || made.storedIn(ks.plane.State(), q.Name) { // the key is already stored, so this request is a repetition
		return made, err
	}
	warnings, err := ks.checkOnOtherNodes(ctx, made, q.Algorithm)
	for _, warning := range warnings { // logged too, because some clients show no warnings
		ks.plane.Logger.Warn("a key to be imported was not tried on every node", "key", q.Name, "err", warning)
	}
	if w.Warnings != nil {
		*w.Warnings = warnings
	}
	return made, err
}

// checkOnOtherNodes checks that the other nodes can open a key that one node has imported, because HSMs differ in the keys that they
// accept. It fails only if a node rejects the key. A node that is unable to try only causes a warning, so that an outage does not block
// imports.
func (ks *Keys) checkOnOtherNodes(ctx context.Context, made imported, alg hsm.Algorithm) (warnings []string, err error) {
	m := made.Material
	key := hsm.WrappedKey{Blob: m.Blob, MAC: m.MAC, Binding: hsm.Binding{
		ClusterID: ks.plane.ClusterID(), KeyID: string(made.ID), Version: uint32(made.Version), Algorithm: alg,
		Generation: m.Generation, PublicKey: m.PublicKey, Exportable: m.Exportable,
	}}
	type trial struct {
		node     fsm.Node
		rejected bool
		err      error
	}
	trials := control.AskAll(ctx, ks.plane, ks.plane.State(), func(ctx context.Context, n fsm.Node) trial {
		if n.ID == holderOf(made.From) || n.Witness || n.RemovedAt != 0 {
			return trial{}
		}
		rejected, err := ks.seal.Rejects(ctx, n.ID, key)
		if has := n.Device.Algorithms; err == nil && len(has) > 0 && !slices.Contains(has, string(alg)) {
			err = fmt.Errorf("its HSM lacks %s", alg)
		}
		return trial{n, rejected, err}
	})
	for _, t := range trials {
		if t.rejected {
			return nil, rejectedImportError(t.node, alg)
		}
		// Replace this error, because its text would wrongly advise the importing client to repeat the request.
		if errors.Is(t.err, control.ErrOutcomeUnknown) {
			t.err = errors.New("it did not answer")
		}
		if t.err != nil {
			warnings = append(warnings,
				fmt.Sprintf("node %s could not try the key, and may be unable to use it: %v", t.node.ID, t.err))
		}
	}
	return warnings, nil
}

func rejectedImportError(by fsm.Node, alg hsm.Algorithm) error {
	hint := ""
	if strings.HasPrefix(string(alg), "rsa-") {
		hint = "; an RSA key needs two distinct primes of equal length"
	}
	return fmt.Errorf("%w: the HSM of node %s (%s) rejects the material as a key for %s, so nothing was imported and "+
		"the import key is spent%s", hsm.ErrInput, by.ID, by.Device.HSM, alg, hint)
}
