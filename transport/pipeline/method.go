package pipeline

import (
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
)

// API is what a pipeline serves.
type API struct {
	// Register registers the services. It is called twice: for gRPC, and for calls inside the node.
	// inside is Pipeline.Client, for a handler that answers by calling other RPCs as its caller.
	Register func(r grpc.ServiceRegistrar, inside grpc.ClientConnInterface)
	// Methods has a row for each RPC, by its full name.
	Methods map[string]Method
	// BeforeRaise reports whether a cluster below fsm.ServingLevel accepts a call. request is nil for a stream. If the function is nil,
	// such a cluster accepts no call.
	BeforeRaise func(s *fsm.State, method string, request proto.Message) bool
}

// Method is what must be known about an RPC before its handler runs.
type Method struct {
	// Action is set for the uses of a key, so that the usage log also finds an attempt with an expired credential, or with none.
	// Other RPCs can stand for several actions, and the code that authorizes a call names its action: see policy.Note.
	Action fsm.Action
	Cost   Cost
	// CostOf replaces Cost where that depends on the request.
	CostOf func(proto.Message) Cost
	// Anonymous lets callers without a valid credential reach the handler.
	Anonymous bool
	// Long gives an administrator hours instead of minutes.
	Long bool
	// Relayed lets local programs call it through conclave agent. Never set it for an RPC about credentials or members: with those a
	// program could take the agent's identity away.
	Relayed bool

	undated bool // its request cannot hold a date
	probe   bool // a health check
	// identify is for a handler that authorizes nothing itself: the pipeline checks that the cluster knows the credential.
	identify bool
}

// Cost is the kind of work that a request causes. The estimates are in rates.go.
type Cost int

// The costs of RPCs. Heavy and Lookup are free for administrators and custodians.
const (
	// Heavy reads many records, asks the other nodes, or writes to the log.
	Heavy Cost = iota
	// Lookup reads one record.
	Lookup
	// KeyUse costs what the algorithm of the named key takes.
	KeyUse
	// KeyGeneration costs what it takes to generate a key, or a new version of the named one.
	KeyGeneration
	// Items carries key uses that are charged one by one: see RunBatch and RunStream.
	Items
	free
)

var healthCheck = Method{Cost: free, Anonymous: true, probe: true}

// healthMethods are the rows of grpc.health.v1.
var healthMethods = map[string]Method{
	healthpb.Health_Check_FullMethodName: healthCheck,
	healthpb.Health_List_FullMethodName:  healthCheck,
	healthpb.Health_Watch_FullMethodName: healthCheck,
}
