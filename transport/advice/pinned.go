package advice

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keypin"
)

// addressesShown bounds the warnings of one change.
const addressesShown = 5

// MayHoldFunds reports whether a key's versions have blockchain addresses, and no wallet protects them from dates.
func MayHoldFunds(k *vaultpb.Key) bool { return keypin.MayHoldFunds(KindOf(k), k.GetAlgorithm()) }

func acceptsRotation(k *vaultpb.Key) bool {
	return slices.ContainsFunc(k.GetLabels(), func(l *vaultpb.Label) bool {
		return fsm.Label{Name: l.GetName(), Value: l.GetValue()} == keypin.Acceptance
	})
}

// AddressRisk warns that a key's present schedule changes or ends an address that may hold funds, or returns "".
func AddressRisk(k *vaultpb.Key) string {
	rotates := k.GetNextRotationAt() != nil || k.GetRollsOver() || k.GetRotateEvery().AsDuration() > 0
	ends := slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		accepted := v.GetVersion() < k.GetPrimaryVersion() && acceptsRotation(k)
		return maySignAgain(v) && v.GetOriginatorPeriodEndsAt() != nil && !accepted
	})
	return addressRisk(k, rotates, ends)
}

// AddressRiskIn is AddressRisk for a class that the key is about to come under. The key need not exist yet.
func AddressRiskIn(k *vaultpb.Key, class *vaultpb.Class) string {
	rollsOver := class.GetPublishBefore().AsDuration() > 0 && !k.GetNoRotation()
	return addressRisk(k, rollsOver || k.GetRotateEvery().AsDuration() > 0, class.GetOriginatorPeriod().AsDuration() > 0)
}

// StrandsFunds says why versions of a key must not stop signing permanently, if their addresses may hold funds. Otherwise it returns "".
// Version 0 means the whole key.
func StrandsFunds(k *vaultpb.Key, versions ...uint32) string {
	atStake := slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		accepted := v.GetVersion() < k.GetPrimaryVersion() && acceptsRotation(k)
		return maySignAgain(v) && !accepted && (slices.Contains(versions, 0) || slices.Contains(versions, v.GetVersion()))
	})
	if !MayHoldFunds(k) || !atStake {
		return ""
	}
	return "the address of key " + k.GetName() + " may hold funds, even if the key has never signed. A version that is deactivated, " +
		"revoked or destroyed can never spend them, so move them first: conclave help key-with-funds"
}

// EndsSigning reports whether the versions that a change applies to can never sign again.
func EndsSigning(req *vaultpb.ChangeKeyRequest) bool {
	return Lasting(req) != "" || req.GetAction() == vaultpb.KeyAction_KEY_ACTION_DESTROY
}

// ChangeStrandsFunds is StrandsFunds for a change of a key's state.
func ChangeStrandsFunds(k *vaultpb.Key, req *vaultpb.ChangeKeyRequest) string {
	if !EndsSigning(req) {
		return ""
	}
	return StrandsFunds(k, req.GetVersion())
}

func maySignAgain(v *vaultpb.KeyVersion) bool {
	return slices.Contains([]fsm.KeyState{fsm.StatePreActive, fsm.StateActive, fsm.StateSuspended}, fsm.StateNamed(v.GetState()))
}

func addressRisk(k *vaultpb.Key, rotates, ends bool) string {
	stopped := len(k.GetVersions()) > 0 && !slices.ContainsFunc(k.GetVersions(), maySignAgain)
	if !MayHoldFunds(k) || stopped || (!rotates && !ends) || (rotates && acceptsRotation(k)) {
		return ""
	}
	const (
		changes = "a scheduled rotation gives the key another address"
		loses   = "a date deactivates each version permanently, after which nothing can spend from its address"
	)
	text := "the address of key " + k.GetName() + " may hold funds, but "
	if !rotates {
		return text + loses + "; to keep the key pair, see " + keypin.Help
	}
	text += changes
	if ends {
		text += ", and " + loses
	}
	return fmt.Sprintf("%s; run %s if it holds none, or see %s", text, keypin.AcceptCommand(k.GetName()), keypin.Help)
}

// AddressRisksIn is AddressRiskIn for many keys. It names only the first few.
func AddressRisksIn(class *vaultpb.Class, keys ...*vaultpb.Key) (all []string) {
	for _, k := range keys {
		if risk := AddressRiskIn(k, class); risk != "" {
			all = append(all, risk)
		}
	}
	if more := len(all) - addressesShown; more > 1 {
		all = append(all[:addressesShown], fmt.Sprintf("the same holds for %d more secp256k1 keys", more))
	}
	return all
}

// KeyLister is what AddressRisksOfUpdate reads.
type KeyLister interface {
	ListKeys(context.Context, *vaultpb.ListKeysRequest, ...grpc.CallOption) (*vaultpb.ListKeysReply, error)
}

// AddressRisksOfUpdate is AddressRisksIn for the keys of a class that is about to be updated, as far as the caller may list them.
func AddressRisksOfUpdate(ctx context.Context, c KeyLister, class *vaultpb.Class) []string {
	if class.GetPublishBefore().AsDuration() == 0 && class.GetOriginatorPeriod().AsDuration() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ManyPatience)
	defer cancel()
	var keys []*vaultpb.Key
	query := &vaultpb.ListKeysRequest{Classes: []string{class.GetName()}, Algorithms: []string{string(hsm.ECDSASecp256k1)}}
	next := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListKeys, query, next) {
		if err != nil {
			return append(AddressRisksIn(class, keys...), "cannot tell whether class "+class.GetName()+
				" has secp256k1 keys, whose addresses may hold funds; see "+keypin.Help)
		}
		keys = append(keys, page.GetItems()...)
	}
	return AddressRisksIn(class, keys...)
}
