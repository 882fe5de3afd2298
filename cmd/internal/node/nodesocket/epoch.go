package nodesocket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// A recovered cluster has no administrator at first, so its operator can follow the custodians' work only over this socket.
const epochService, epochMethod = "conclave.node.Epoch", "Report"

// EpochReport says how far a cluster has come since its epoch began. It contains no secret.
type EpochReport struct {
	Begun        []byte // fsm.EpochMessage of the epoch; empty in the first one
	Authority    []byte // the cluster's CA certificate, DER
	Held         bool   // some keys are held
	LimitsHeld   bool   // the usage limits of some are
	NeedsRaise   bool   // the cluster is below fsm.ServingLevel
	Members      map[fsm.NodeID]EpochMember
	Appointments []EpochAppointment  // those that are open, or done and not revoked
	RosterSigned []fsm.CustodianName // of the open roster ceremony with the most signatures
}

// EpochMember is the progress of one node.
type EpochMember struct {
	Address  string // for clients
	InRoster bool
	Unsealed bool                // it has reported an unseal in this epoch
	Shares   []fsm.CustodianName // whose shares it has accepted in the open ceremony
	// Custodians have given it a share in this epoch, or signed the roster in force if that admitted it. A name may occur twice.
	Custodians []fsm.CustodianName
}

// EpochAppointment is the progress of one appointment.
type EpochAppointment struct {
	Key         [32]byte
	Signed      []fsm.CustodianName
	Certificate []byte // DER; empty until enough custodians have signed
}

// AskEpoch asks the node that runs in a data directory.
func AskEpoch(ctx context.Context, dataDir string) (report EpochReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	conn, err := connectHealth(ctx, dataDir)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	var text wrapperspb.BytesValue
	if err := conn.Invoke(ctx, "/"+epochService+"/"+epochMethod, &emptypb.Empty{}, &text); err != nil {
		return report, fmt.Errorf("the running node: %w", kind.Received(err))
	}
	err = json.Unmarshal(text.GetValue(), &report)
	return report, err
}

// ServeEpoch answers AskEpoch.
func (h *Server) ServeEpoch(state func() *fsm.State) {
	report := func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) { // any: grpc.MethodHandler
		s := state()
		if !s.Initialised() {
			return nil, kind.New(kind.Unavailable, "it has not read its state yet", nil)
		}
		text, err := json.Marshal(epochReport(s))
		return wrapperspb.Bytes(text), err
	}
	h.rpc.RegisterService(&grpc.ServiceDesc{
		ServiceName: epochService, Methods: []grpc.MethodDesc{{MethodName: epochMethod, Handler: report}},
	}, nil)
}

func epochReport(s *fsm.State) EpochReport {
	r := EpochReport{Authority: s.Cluster().Authority.Certificate, Held: !s.HeldSince().IsZero(), Members: map[fsm.NodeID]EpochMember{}}
	r.NeedsRaise = !s.ServesApplications()
	for range s.Ledger().KeysPresumedSpent() {
		r.LimitsHeld = true
		break
	}
	if begun := s.Cluster().Begun; begun != nil {
		r.Begun = fsm.EpochMessage(*begun)
	}
	roster, _ := s.Roster()
	unseal, _ := s.Ceremonies().Open(fsm.PurposeUnseal)
	for _, n := range s.Nodes() {
		m := EpochMember{Address: n.APIAddr, InRoster: slices.ContainsFunc(roster.Nodes, n.RosterNode().Equal), Unsealed: n.UnsealedAt != 0}
		for _, v := range unseal.Verdicts {
			if v.Node == n.ID && v.Accepted {
				m.Shares = append(m.Shares, v.Custodian)
			}
		}
		m.Custodians = custodiansOf(s, n)
		r.Members[n.ID] = m
	}
	for _, c := range s.Ceremonies().All(fsm.PurposeAppointment) {
		if c.Phase == fsm.PhaseAborted {
			continue
		}
		a := EpochAppointment{Key: c.Appointment.Certificate.Key, Signed: signers(c.Appointment.Signatures)}
		if c.Phase == fsm.PhaseDone {
			a.Certificate = c.Appointment.DER
		}
		if record, _ := s.Certificate(c.Appointment.Certificate.Credential); record.RevokedAt == 0 {
			r.Appointments = append(r.Appointments, a)
		}
	}
	for _, c := range s.Ceremonies().All(fsm.PurposeRoster) {
		if c.Phase == fsm.PhaseSign && len(c.Roster.Signatures) > len(r.RosterSigned) {
			r.RosterSigned = signers(c.Roster.Signatures)
		}
	}
	return r
}

func custodiansOf(s *fsm.State, n fsm.Node) (names []fsm.CustodianName) {
	begun := s.Cluster().Begun
	if begun == nil {
		return nil
	}
	if roster, _ := s.Roster(); !n.RosterNode().Equal(begun.Roster.Nodes[0]) && slices.ContainsFunc(roster.Nodes, n.RosterNode().Equal) {
		names = signers(roster.Signatures)
	}
	for _, c := range s.Ceremonies().All(fsm.PurposeUnseal) {
		for _, v := range c.Verdicts {
			if c.StartedIndex > begun.Base && v.Node == n.ID && v.Accepted {
				names = append(names, v.Custodian)
			}
		}
	}
	return names
}

func signers(signatures []fsm.RosterSignature) (names []fsm.CustodianName) {
	for _, s := range signatures {
		names = append(names, s.Custodian)
	}
	return names
}
