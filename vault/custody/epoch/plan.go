package epoch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// ErrPlan means that a file is not a valid plan.
var ErrPlan = errors.New("not the plan of a recovery")

const planType = "CONCLAVE RECOVERY PLAN"

// Plan tells custodians how to finish the recovery of a lost cluster once its new epoch has begun. A plan is not signed and grants no
// right. It only supplies the arguments for the custodians' commands, and they still compare every key that they sign for.
type Plan struct {
	// Contact says where the epoch's first node is.
	Contact ceremony.Contact `cbor:"1,keyasint"`
	// Roster is the hash of the roster with which the epoch began.
	Roster [32]byte `cbor:"2,keyasint"`
	// Administrator is the certificate request (DER) of the person to appoint; empty if there is none.
	Administrator []byte `cbor:"3,keyasint,omitempty"`
	// Nodes names the new nodes that the custodians should admit to the roster once those nodes have joined.
	Nodes []fsm.NodeID `cbor:"4,keyasint,omitempty"`
	// KeyMaker says who generated the key in Administrator.
	KeyMaker KeyMaker `cbor:"-"`
}

// Encode returns the plan as the text of a file. It fails with ErrPlan if the plan is invalid.
func (p Plan) Encode() ([]byte, error) {
	if err := p.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	file, err := armored(planType, "Custodians complete the recovery with:\n  conclave ceremony recover FILE --identity alice.identity\n", p)
	if err != nil || p.KeyMaker == "" {
		return file, err
	}
	return postscript{KeyMaker: p.KeyMaker}.appendTo(file)
}

// ParsePlan parses the text of a plan file. It fails with ErrPlan if the text is not a valid plan.
func ParsePlan(text []byte) (Plan, error) {
	var p Plan
	err := read(planType, text, &p)
	if err == nil {
		err = p.check()
	}
	var more *postscript
	if err == nil {
		more, err = readPostscript(text)
	}
	if more != nil {
		p.KeyMaker = more.KeyMaker
	}
	if err != nil {
		return Plan{}, release.Wrap(ErrPlan, err)
	}
	return p, nil
}

func (p Plan) check() error {
	if !p.Contact.Valid() {
		return errors.New("it does not say where the cluster is")
	}
	return CheckNewNodes(p.Nodes)
}

// CheckNewNodes checks the names of the nodes that will join a recovered cluster. The names must be valid and distinct, and there must be
// room for them beside the cluster's first node.
func CheckNewNodes(nodes []fsm.NodeID) error {
	if len(nodes) >= fsm.MaxNodes {
		return fmt.Errorf("a cluster has at most %d nodes", fsm.MaxNodes)
	}
	for i, id := range nodes {
		if err := fsm.ValidNodeID(string(id)); err != nil {
			return err
		}
		if slices.Contains(nodes[:i], id) {
			return fmt.Errorf("node %s is named twice", id)
		}
	}
	return nil
}
