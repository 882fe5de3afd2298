package vaultmove

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// importKeyTime outlasts the short-lived import keys of a run that was killed, which may fill the nodes' limit for a minute.
const importKeyTime = 2 * time.Minute

// run is one execution of a plan.
type run struct {
	*Move
	slots *semaphore.Weighted // one for each import key that is being made, or is not used yet
	meter progress.Meter
}

// Versions counts the versions that Run imports or proves.
func (m *Move) Versions() (n int) {
	for _, p := range m.Report.Keys {
		if p.Result == Planned {
			n += p.Versions()
		}
	}
	return n
}

// Run executes the plan, and records each key's result in the report. It returns an error unless every key of the report is here.
func (m *Move) Run(ctx context.Context) error {
	r := run{Move: m, slots: semaphore.NewWeighted(int64(m.planner.Parallel)), meter: progress.Start(ctx, int64(m.Versions()), "versions")}
	defer r.meter.End()
	planned := slices.DeleteFunc(slices.Clone(m.Report.Keys), func(p *KeyPlan) bool { return p.Result != Planned })
	for _, p := range planned {
		p.Result, p.SetsExportable = Unfinished, false
	}
	m.Report.DryRun = false
	for _, name := range m.Report.Leftovers {
		if err := m.source.removeTemporary(ctx, name, false); err != nil {
			return cmp.Or(err, m.Report.conclude())
		}
	}
	err := forEach(progress.With(ctx, nil), len(planned), m.planner.Parallel, "", func(ctx context.Context, i int) error {
		p := planned[i]
		switch err := r.moveKey(ctx, p); {
		case err == nil:
			p.Result = Moved
		case endsRun(err) || ctx.Err() != nil:
			return fmt.Errorf("moving %s: %w", p.Name, err)
		default:
			p.Result, p.Problems, p.err = Failed, []string{err.Error()}, err
		}
		return nil
	})
	return cmp.Or(err, m.Report.conclude())
}

// moveKey stops at the first error, so that no version is added to a key that may not be Vault's.
func (r run) moveKey(ctx context.Context, p *KeyPlan) error {
	makeExportable := sync.OnceValue(func() error {
		if p.key.Exportable { // otherwise the key was planned only with the user's permission
			return nil
		}
		p.SetsExportable = true
		return r.source.setExportable(ctx, p.key)
	})
	for _, t := range p.Targets {
		for _, version := range t.Prove {
			if err := r.prove(ctx, p.key, t, version); err != nil {
				return err
			}
		}
		// The first version goes alone, because a key that is refused should waste only one import key.
		for left, most := t.Import, 1; len(left) > 0; most = len(left) {
			n, err := r.importBatch(ctx, p, t, left[:most], makeExportable)
			if err != nil {
				return err
			}
			left = left[n:]
		}
		if t.Minimums != nil {
			if err := r.complete(ctx, t); err != nil {
				return fmt.Errorf("setting the minimum versions of %s: %w", t.Name, err)
			}
		}
	}
	return nil
}

// importBatch imports and proves the first of the versions, and as many more as there are free slots. It returns their number. Only the
// wrapping is parallel, because versions must arrive in order.
func (r run) importBatch(ctx context.Context, p *KeyPlan, t *Target, versions []uint32, makeExportable func() error) (int, error) {
	if err := r.slots.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	n := 1
	for n < len(versions) && r.slots.TryAcquire(1) {
		n++
	}
	defer r.slots.Release(int64(n))
	k, requests, warnings := p.key, make([]*vaultpb.ImportKeyRequest, n), make([]string, n)
	var wrapping errgroup.Group
	for i, version := range versions[:n] {
		wrapping.Go(func() (err error) {
			if requests[i], warnings[i], err = r.wrap(ctx, k, t, version, makeExportable); err != nil {
				return fmt.Errorf("wrapping version %d of %s: %w", version, t.Name, err)
			}
			return nil
		})
	}
	errWrap := wrapping.Wait()
	for i, req := range requests {
		if req == nil {
			break
		}
		if req.NextVersion = t.exists; !t.exists {
			req.Key = r.newKey(k, t)
		}
		reply, err := r.cluster.ImportKey(ctx, req)
		if err != nil {
			return 0, fmt.Errorf("importing version %d of %s: %w", req.GetSourceVersion(), t.Name, err)
		}
		t.exists = true
		for _, warning := range append(reply.GetWarnings(), warnings[i]) {
			p.note("%s", warning)
		}
		if err := r.prove(ctx, k, t, req.GetSourceVersion()); err != nil {
			return 0, err
		}
	}
	return n, errWrap
}

func (r run) newKey(k *vaultKey, t *Target) *vaultpb.CreateKeyRequest {
	key := &vaultpb.CreateKeyRequest{Name: t.Name, Algorithm: string(t.Algorithm)}
	proto.Merge(key, r.planner.Template)
	if t.Algorithm.Family() == hsm.FamilyCipher {
		key.Derived, key.Convergent = k.Derived, k.Convergent
	}
	if k.MinEncryption == 1 {
		key.Labels = append(key.Labels, &vaultpb.Label{Name: vaulttext.FirstVersionLabel, Value: "true"})
	}
	return key
}

// wrap makes an import key, and returns a request with a version that is wrapped to it, and the node's warning.
func (r run) wrap(ctx context.Context, k *vaultKey, t *Target, version uint32, prepare func() error) (
	_ *vaultpb.ImportKeyRequest, warning string, _ error,
) {
	patient, cancel := context.WithTimeout(ctx, importKeyTime)
	defer cancel()
	importKey, err := r.cluster.CreateImportKey(patient, &vaultpb.CreateImportKeyRequest{
		Name: t.Name, Algorithm: string(t.Algorithm), AnyForm: true, ShortLived: true,
	})
	if err != nil {
		return nil, "", err
	}
	block, _ := pem.Decode([]byte(importKey.GetPublicKey()))
	if block == nil {
		return nil, "", errors.New("the node's import key is not in PEM")
	}
	to, err := hsm.ParseRecipient(block.Bytes, hsm.Form(importKey.GetForm()))
	if err != nil {
		return nil, "", fmt.Errorf("the node's import key: %w", err)
	}
	var wrapped []byte
	if !t.Plaintext {
		wrapped, err = r.source.wrap(ctx, k, version, to, prepare)
	} else if err = prepare(); err == nil {
		wrapped, err = r.source.wrapHMACKey(ctx, k, t.Algorithm, version, to)
	}
	if err != nil {
		return nil, "", err
	}
	if importKey.GetInDevice() && t.Algorithm.Asymmetric() {
		wrapped = hsm.AppendPublicKey(wrapped, k.publicKeys[version])
	}
	return &vaultpb.ImportKeyRequest{
		Key: &vaultpb.CreateKeyRequest{Name: t.Name, Algorithm: string(t.Algorithm)}, ImportKey: importKey.GetId(), Form: importKey.GetForm(),
		Wrapped: wrapped, Source: k.id, SourceVersion: version,
	}, importKey.GetWarning(), nil
}

// complete turns the minimums into states of versions, as Conclave's Vault API does. After a kill it skips the versions that are done.
func (r run) complete(ctx context.Context, t *Target) error {
	reply, err := r.cluster.GetKey(ctx, &vaultpb.GetKeyRequest{Name: t.Name})
	if err != nil || reply.GetKey().GetMoveComplete() {
		return err
	}
	for _, v := range reply.GetKey().GetVersions() {
		change := func(action vaultpb.KeyAction, reason string) error {
			_, err := r.cluster.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: t.Name, Version: v.GetVersion(), Action: action, Reason: reason})
			if kind.Metadata(err)[kind.MetaUntil] != "" { // it is recorded, and waits only for a lost node
				return nil
			}
			return err
		}
		if v.GetVersion() < t.Minimums.Decryption && decrypts(v) {
			err = change(vaultpb.KeyAction_KEY_ACTION_SUSPEND, vaulttext.MinDecryptionReason)
		}
		encrypts := fsm.StateNamed(v.GetState()).After(fsm.ActionDeactivate) == fsm.StateDeactivated
		if err == nil && v.GetVersion() < t.Minimums.Encryption && v.GetProof() == proofPassed && encrypts {
			err = change(vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, vaulttext.MinEncryptionReason)
		}
		if err != nil {
			return err
		}
	}
	_, err = r.cluster.CompleteMove(ctx, &vaultpb.CompleteMoveRequest{Name: t.Name})
	return err
}
