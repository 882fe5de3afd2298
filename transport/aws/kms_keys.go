package aws

import (
	"context"
	"encoding/pem"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type keyRequest struct {
	unhonoured
	KeyID string `json:"KeyId"`
}

// find returns a key's present condition, and its algorithm in Amazon's terms.
func (s *kms) find(ctx context.Context, keyID string) (*vaultpb.ResolveKeyReply, spec, error) {
	if keyID == "" {
		return nil, spec{}, errNoKeyID
	}
	k, err := s.catalog.resolve(ctx, parseKeyID(keyID), nil)
	if err != nil {
		return nil, spec{}, err
	}
	named, err := specOf(k.GetName(), hsm.Algorithm(k.GetAlgorithm()), fsm.KindNamed(k.GetKind()))
	return k, named, err
}

// seconds is a time as Amazon's JSON has it; 0 for none.
func seconds(t *timestamppb.Timestamp) float64 { return float64(t.AsTime().UnixMilli()) / 1000 }

type keyMetadata struct {
	spec
	Account      string `json:"AWSAccountId"`
	KeyID        string `json:"KeyId"`
	ARN          string `json:"Arn"`
	CreationDate float64
	DeletionDate float64 `json:",omitempty"`
	Description  string
	Enabled      bool
	KeyState     string
	KeyManager   string
	Origin       string
	MultiRegion  bool
}

func (s *kms) describeKey(ctx context.Context, q *keyRequest) (reply struct{ KeyMetadata keyMetadata }, err error) {
	k, named, err := s.find(ctx, q.KeyID)
	if err != nil {
		return reply, err
	}
	full, err := s.catalog.keys.GetKey(ctx, &vaultpb.GetKeyRequest{Name: k.GetName(), Stored: true})
	if err != nil {
		return reply, err
	}
	m := keyMetadata{
		spec: named, Account: account, KeyID: k.GetId(), ARN: keyARN(k.GetId()), CreationDate: seconds(full.GetKey().GetCreatedAt()),
		Description: full.GetKey().GetDescription(), Enabled: k.GetEnabled(), KeyState: keyState(k), KeyManager: "CUSTOMER", Origin: "AWS_KMS",
	}
	for _, v := range full.GetKey().GetVersions() {
		if v.GetVersion() != k.GetPrimaryVersion() {
			continue
		}
		if m.KeyState == statePendingDeletion {
			m.DeletionDate = seconds(v.GetDestroyAt())
		}
		if v.GetOrigin() == "imported" {
			m.Origin = "EXTERNAL"
		}
	}
	reply.KeyMetadata = m
	return reply, nil
}

type publicKeyReply struct {
	spec
	KeyID     string `json:"KeyId"`
	PublicKey []byte
}

func (s *kms) getPublicKey(ctx context.Context, q *keyRequest) (publicKeyReply, error) {
	k, named, err := s.find(ctx, q.KeyID)
	switch {
	case err != nil:
		return publicKeyReply{}, err
	case !hsm.Algorithm(k.GetAlgorithm()).Asymmetric():
		return publicKeyReply{}, raise(unsupported, "key %s is symmetric, and has no public key", k.GetName())
	case !k.GetEnabled():
		return publicKeyReply{}, explainKMS(kind.New(kind.KeyState, "key "+k.GetName()+" is not enabled", nil), k, "")
	}
	public, err := s.catalog.keys.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: k.GetName(), Version: k.GetPrimaryVersion()})
	if err != nil {
		return publicKeyReply{}, err
	}
	block, _ := pem.Decode([]byte(public.GetPem()))
	if block == nil {
		return publicKeyReply{}, raise(kmsInternal, "the public key of %s is not PEM", k.GetName())
	}
	return publicKeyReply{named, keyARN(k.GetId()), block.Bytes}, nil
}

type listRequest struct {
	unhonoured
	Limit  *int32
	Marker string
}

// listing is a part of the answers that list.
type listing struct {
	Truncated  bool
	NextMarker string `json:",omitempty"`
}

const maxListed = 1000

// list returns a page of the keys that the caller may see and this API can use.
func (s *kms) list(ctx context.Context, q *listRequest) ([]*vaultpb.Key, listing, error) {
	asked := &vaultpb.ListKeysRequest{PageToken: q.Marker, Brief: true}
	if q.Limit != nil {
		if asked.PageSize = *q.Limit; *q.Limit < 1 || *q.Limit > maxListed {
			return nil, listing{}, raise(validationError, "Limit must be from 1 to %d", maxListed)
		}
	}
	for algorithm := range maps.Keys(specs) {
		asked.Algorithms = append(asked.Algorithms, string(algorithm))
	}
	page, err := s.catalog.keys.ListKeys(ctx, asked)
	if kind.Of(err) == kind.InvalidArgument {
		err = raise("InvalidMarkerException", "Marker is not one that a listing returned; list again from the beginning")
	}
	keys := slices.DeleteFunc(page.GetItems(), func(k *vaultpb.Key) bool { return !fsm.KindNamed(k.GetKind()).IsVisibleTo(fsm.ProtocolAWS) })
	return keys, listing{page.GetNextPageToken() != "", page.GetNextPageToken()}, err
}

type keyEntry struct {
	KeyID string `json:"KeyId"`
	ARN   string `json:"KeyArn"`
}

type listKeysReply struct {
	listing
	Keys []keyEntry
}

func (s *kms) listKeys(ctx context.Context, q *listRequest) (listKeysReply, error) {
	keys, rest, err := s.list(ctx, q)
	reply := listKeysReply{rest, make([]keyEntry, len(keys))}
	for i, k := range keys {
		reply.Keys[i] = keyEntry{k.GetId(), keyARN(k.GetId())}
	}
	return reply, err
}

type listAliasesRequest struct {
	listRequest
	KeyID string `json:"KeyId"`
}

type aliasEntry struct {
	AliasName                     string
	ARN                           string `json:"AliasArn"`
	KeyID                         string `json:"TargetKeyId"`
	CreationDate, LastUpdatedDate float64
}

type listAliasesReply struct {
	listing
	Aliases []aliasEntry
}

// listAliases lists each key's name, which is its only alias.
func (s *kms) listAliases(ctx context.Context, q *listAliasesRequest) (reply listAliasesReply, err error) {
	var keys []*vaultpb.Key
	if q.KeyID == "" {
		keys, reply.listing, err = s.list(ctx, &q.listRequest)
	} else {
		keys, err = s.only(ctx, q.KeyID)
	}
	reply.Aliases = make([]aliasEntry, len(keys))
	for i, k := range keys {
		alias, created := aliasPrefix+k.GetName(), seconds(k.GetCreatedAt())
		reply.Aliases[i] = aliasEntry{alias, arnPrefix + alias, k.GetId(), created, created}
	}
	return reply, err
}

// only is a list of one key.
func (s *kms) only(ctx context.Context, keyID string) ([]*vaultpb.Key, error) {
	k, _, err := s.find(ctx, keyID)
	if err != nil {
		return nil, err
	}
	full, err := s.catalog.keys.GetKey(ctx, &vaultpb.GetKeyRequest{Name: k.GetName(), Stored: true})
	return []*vaultpb.Key{full.GetKey()}, err
}
