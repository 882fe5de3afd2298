package api

import (
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A cluster below fsm.ServingLevel serves no application. It accepts what its raise can need, what takes something out of use or saves a
// version, and the reads by which people decide about those. This file lists these calls, and the pipeline refuses all others.

// servicesBeforeRaise administer the cluster and its identities, and use no application's key.
var servicesBeforeRaise = []string{
	vaultpb.Cluster_ServiceDesc.ServiceName, vaultpb.Ceremonies_ServiceDesc.ServiceName, vaultpb.Logins_ServiceDesc.ServiceName,
	vaultpb.Access_ServiceDesc.ServiceName, vaultpb.Approvals_ServiceDesc.ServiceName, vaultpb.Log_ServiceDesc.ServiceName,
}

// methodsBeforeRaise has the RPCs that differ from their service.
var methodsBeforeRaise = map[string]bool{
	vaultpb.Keys_GetKey_FullMethodName:          true,
	vaultpb.Keys_ResolveKey_FullMethodName:      true,
	vaultpb.Keys_ListKeys_FullMethodName:        true,
	vaultpb.Keys_ListKeyNames_FullMethodName:    true,
	vaultpb.Keys_KeyHistory_FullMethodName:      true,
	vaultpb.Keys_ListDependants_FullMethodName:  true,
	vaultpb.Keys_WithdrawSignOff_FullMethodName: true,
	vaultpb.Keys_GetMount_FullMethodName:        true,
	vaultpb.Keys_ListMounts_FullMethodName:      true,
	vaultpb.Classes_GetClass_FullMethodName:     true,
	vaultpb.Classes_ListClasses_FullMethodName:  true,
	vaultpb.Objects_GetObject_FullMethodName:    true, // KMIP's Revoke begins with it

	vaultpb.Issuers_GetIssuer_FullMethodName:    true,
	vaultpb.Issuers_ListIssuers_FullMethodName:  true,
	vaultpb.Issuers_GetIssued_FullMethodName:    true,
	vaultpb.Issuers_ListIssued_FullMethodName:   true,
	vaultpb.Issuers_RevokeIssued_FullMethodName: true,
	vaultpb.Issuers_GetPublished_FullMethodName: true, // a revocation takes effect through CRLs, OCSP and KRLs

	vaultpb.Wallets_GetWallet_FullMethodName:           true,
	vaultpb.Wallets_ListWallets_FullMethodName:         true,
	vaultpb.Wallets_WalletHistory_FullMethodName:       true,
	vaultpb.Wallets_ConfirmWalletBackup_FullMethodName: true, // backup save ends with it

	// A master key of a low level is not post-quantum, and a retirement erases the previous one.
	vaultpb.Ceremonies_StartChange_FullMethodName:  false,
	vaultpb.Ceremonies_RetireMaster_FullMethodName: false,
}

// keyChangesBeforeRaise stop a version or save it, and never destroy it or return it to use.
var keyChangesBeforeRaise = []fsm.Action{
	fsm.ActionSuspend, fsm.ActionDeactivate, fsm.ActionCompromise, fsm.ActionRevoke, fsm.ActionCancelDestroy, fsm.ActionWithdrawSignOff,
	fsm.ActionOf(fsm.StartLockdown{}), fsm.ActionOf(fsm.LiftLockdown{}), fsm.ActionOf(fsm.RevokeIssued{}),
}

// worksBeforeRaise is pipeline.API.BeforeRaise.
func worksBeforeRaise(s *fsm.State, method string, request proto.Message) bool {
	switch r := request.(type) {
	case *vaultpb.ChangeKeyRequest:
		return slices.Contains(keyChangesBeforeRaise, actions[r.GetAction()])
	case *vaultpb.ExecuteRequestRequest: // it may hold any command, such as a destruction that was approved before the upgrade
		approved := s.Approvals().Request(r.GetId())
		if approved == nil { // this node may be behind, so the handler could find it
			return false
		}
		command, err := fsm.DecodeCommand(approved.Command)
		if err != nil {
			return false
		}
		action := fsm.ActionOf(command)
		return (action.On() != "key" && action.On() != "class") || slices.Contains(keyChangesBeforeRaise, action)
	}
	if works, listed := methodsBeforeRaise[method]; listed {
		return works
	}
	return slices.Contains(servicesBeforeRaise, path.Base(path.Dir(method)))
}
