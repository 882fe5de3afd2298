package vault

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Export is what a caller asks for.
type Export struct {
	Name      fsm.KeyName
	Version   fsm.Version // 0: the primary one
	Recipient hsm.Recipient
	// Cloud and Destination are both empty, or say where the recipient's key is.
	Cloud       fsm.Cloud
	Destination string
}

// Exported is a version's material, wrapped to the recipient.
type Exported struct {
	Node      fsm.NodeID    `cbor:"node"` // whose token wrapped it
	Version   fsm.Version   `cbor:"version"`
	Algorithm hsm.Algorithm `cbor:"algorithm"`
	Wrapped   []byte        `cbor:"wrapped"`
	Index     uint64        `cbor:"index"` // of a state that has the export in its log
	Warnings  []string      `cbor:"-"`
}

// exportQuery asks a node whose token can.
type exportQuery struct {
	Caller    policy.Principal `cbor:"caller"`
	RequestID fsm.RequestID    `cbor:"request_id"`
	Name      fsm.KeyName      `cbor:"name"`
	Version   fsm.Version      `cbor:"version"`
	Recipient []byte           `cbor:"recipient"` // DER SubjectPublicKeyInfo

	// Door, Address and CallID are those of the client's call, for the usage log of the node that is asked.
	Door    string `cbor:"door,omitempty"`
	Address string `cbor:"address,omitempty"`
	CallID  string `cbor:"call_id,omitempty"`

	Form        hsm.Form  `cbor:"form,omitempty"` // empty: implied by the recipient's key
	Cloud       fsm.Cloud `cbor:"cloud,omitempty"`
	Destination string    `cbor:"destination,omitempty"`
}

// Export hands a version's material out, wrapped to the recipient's key: by this node's token, or, if that cannot, by that of the first other node that can. It
// is in the lifecycle log before it is released; the same request id stands for the same export. The caller is an administrator.
func (ks *Keys) Export(ctx context.Context, c policy.Principal, id fsm.RequestID, e Export) (Exported, error) {
	if id == "" {
		return Exported{}, fmt.Errorf("%w: an export needs a request id (UUIDv7)", control.ErrInvalid)
	}
	_, err := ks.plane.CurrentFor(ctx, c, fsm.OpExport, ks.plane.State().OfKey(e.Name))
	if err != nil {
		return Exported{}, err
	}
	q := exportQuery{Caller: c, RequestID: id, Name: e.Name, Version: e.Version, Recipient: e.Recipient.PublicKey()}
	if form := e.Recipient.Form(); form != "" && !form.IsDefault() || e.Cloud != "" || e.Destination != "" {
		q.Form, q.Cloud, q.Destination = form, e.Cloud, e.Destination
	}
	call := usage.CallOf(ctx)
	q.Door, q.Address, q.CallID = call.Door, call.Address, call.RequestID
	out, err := ks.exportAnywhere(ctx, q)
	if guard.Forbids(err) { // another node's guard may have refused it, and only this node reports the call
		policy.NoteKey(ctx, e.Name, e.Version)
	}
	if err == nil && out.Node != ks.plane.Node {
		err = ks.guard.Passes(ctx, guard.Request{Caller: c, Op: fsm.OpExport, Name: e.Name, Version: out.Version})
	}
	if err != nil {
		return Exported{}, err
	}
	if n, _ := ks.plane.State().Node(out.Node); hsm.PadsExports(n.Device.HSM, out.Algorithm) {
		out.Warnings = []string{fmt.Sprintf("SoftHSM on node %s may have appended up to 7 zero bytes to the key, which a "+
			"strict DER parser refuses; a node with the soft token exports it without them", n.ID)}
	}
	return out, nil
}

// exportAnywhere chooses the node that wraps. Nobody can remove padding for a cloud, so a node whose token would add
// it first asks the nodes whose tokens do not.
func (ks *Keys) exportAnywhere(ctx context.Context, q exportQuery) (Exported, error) {
	s := ks.plane.State()
	k, _ := s.Key(q.Name)
	if alg := hsm.Algorithm(k.Algorithm); q.Cloud != "" && hsm.PadsExports(ks.token.Info().Model, alg) {
		for _, n := range s.Nodes() {
			if s.Standing(n) != fsm.StandingServing || hsm.PadsExports(n.Device.HSM, alg) {
				continue
			}
			asking, cancel := context.WithTimeout(ctx, ks.plane.AskTimeout())
			out, err := control.Ask[Exported](asking, ks.plane, n.ID, kindExport, q)
			cancel()
			if !control.TryAnother(err) {
				return out, err
			}
		}
	}
	out, err := ks.exportHere(ctx, q)
	if errors.Is(err, hsm.ErrUnsupported) || errors.Is(err, hsm.ErrMaterial) {
		return control.AskOthers[Exported](ctx, ks.plane, ks.plane.AskTimeout(), kindExport, q, err)
	}
	return out, err
}

// exportForPeer is exportHere for a client that has called another node.
func (ks *Keys) exportForPeer(ctx context.Context, q exportQuery) (Exported, error) {
	return ks.exportHere(usage.WithCall(ctx, &usage.Call{Door: q.Door, Address: q.Address, RequestID: q.CallID}), q)
}

// exportHere is the side of the node whose token wraps. The guard authorises by this node's state.
func (ks *Keys) exportHere(ctx context.Context, q exportQuery) (Exported, error) {
	to, err := hsm.ParseRecipient(q.Recipient, q.Form)
	if err != nil {
		return Exported{}, err
	}
	if !ks.guard.CanExport() {
		return Exported{}, fmt.Errorf("node %s: %w", ks.plane.Node, hsm.NoExport(ks.token))
	}
	req := guard.Request{Caller: q.Caller, Op: fsm.OpExport, Name: q.Name, Version: q.Version}
	wrapped, sel, err := ks.guard.Export(ctx, req, to, func(ctx context.Context, sel guard.Selected) error { return ks.recordExport(ctx, q, to, sel) })
	if err != nil {
		return Exported{}, err
	}
	return Exported{
		Node: ks.plane.Node, Version: sel.Version.Version, Algorithm: hsm.Algorithm(sel.Key.Algorithm), Wrapped: wrapped, Index: sel.Index,
	}, nil
}

// recordExport returns when the log has the export, applied here.
func (ks *Keys) recordExport(ctx context.Context, q exportQuery, to hsm.Recipient, sel guard.Selected) error {
	asked := []any{q.Name, q.Version, to.Form(), to.Fingerprint()} // any: the parts of a request's hash
	if q.Cloud != "" || q.Destination != "" {                      // other requests keep their hash, so a retry works across an upgrade
		asked = append(asked, q.Cloud, q.Destination)
	}
	r, err := ks.plane.Write(ctx, q.Caller, q.RequestID, asked, fsm.ExportKey{
		Name: sel.Key.Name, ID: sel.Key.ID, Version: sel.Version.Version, Form: string(to.Form()), Recipient: to.Fingerprint(),
		Cloud: q.Cloud, Destination: q.Destination,
	})
	if err != nil {
		return err
	}
	if r.Version != sel.Version.Version { // a repeat, and another version is primary by now
		return &control.Refused{Code: fsm.CodeVersionConflict, Message: fmt.Sprintf("this request exported version %d of key %s, and version %d is primary by now: name the version (--version)", r.Version, q.Name, sel.Version.Version)}
	}
	return nil
}
