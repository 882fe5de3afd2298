package api

import (
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// answering is who answers the calls of a service.
type answering struct {
	node  string
	vault *vault.Vault
}

// The services of the API.
type (
	keysServer struct {
		vaultpb.UnimplementedKeysServer
		answering
	}
	classesServer struct {
		vaultpb.UnimplementedClassesServer
		answering
	}
	cryptoServer struct {
		vaultpb.UnimplementedCryptoServer
		answering
	}
	clusterServer struct {
		vaultpb.UnimplementedClusterServer
		answering
	}
	accessServer struct {
		vaultpb.UnimplementedAccessServer
		answering
		inside grpc.ClientConnInterface
	}
	approvalsServer struct {
		vaultpb.UnimplementedApprovalsServer
		answering
	}
	loginsServer struct {
		vaultpb.UnimplementedLoginsServer
		answering
	}
	issuersServer struct {
		vaultpb.UnimplementedIssuersServer
		answering
	}
	logServer struct {
		vaultpb.UnimplementedLogServer
		answering
	}
	ceremoniesServer struct {
		vaultpb.UnimplementedCeremoniesServer
		answering
	}
)

// New returns the API of one node, for its pipeline.
func New(node string, v *vault.Vault) pipeline.API {
	a := answering{node, v}
	register := func(r grpc.ServiceRegistrar, inside grpc.ClientConnInterface) {
		vaultpb.RegisterKeysServer(r, keysServer{answering: a})
		vaultpb.RegisterClassesServer(r, classesServer{answering: a})
		vaultpb.RegisterCryptoServer(r, cryptoServer{answering: a})
		vaultpb.RegisterObjectsServer(r, objectsServer{answering: a})
		vaultpb.RegisterClusterServer(r, clusterServer{answering: a})
		vaultpb.RegisterAccessServer(r, accessServer{answering: a, inside: inside})
		vaultpb.RegisterApprovalsServer(r, approvalsServer{answering: a})
		vaultpb.RegisterLoginsServer(r, loginsServer{answering: a})
		vaultpb.RegisterIssuersServer(r, issuersServer{answering: a})
		vaultpb.RegisterWalletsServer(r, walletsServer{answering: a})
		vaultpb.RegisterLogServer(r, logServer{answering: a})
		vaultpb.RegisterCeremoniesServer(r, ceremoniesServer{answering: a})
	}
	return pipeline.API{Methods: methods, BeforeRaise: worksBeforeRaise, Register: register}
}
