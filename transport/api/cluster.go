package api

import (
	"context"
	"crypto/x509"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/replicas"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Status implements vaultpb.ClusterServer.
func (s clusterServer) Status(ctx context.Context, r *vaultpb.StatusRequest) (*vaultpb.StatusReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.StatusReply, error) {
		query := members.StatusQuery{SkipDigests: r.GetSkipDigests(), CheckHosts: r.GetCheckHosts(), CompareReplicas: r.GetCompareReplicas()}
		st, err := s.vault.Members.StatusFor(ctx, c, query)
		alerts, notices := s.alerts(ctx, c, st)
		var held fsm.Time
		if st.Cluster.Hold != nil {
			held = st.Cluster.Hold.Since
		}
		return &vaultpb.StatusReply{
			Epoch: st.Cluster.Epoch, HeldSince: stamp(held), Rotation: rotationToPB(st.Rotation), DrillsOverdue: each(st.Drills, drillToPB),
			MasterExposure: st.Exposure, Wallets: uint64(st.Wallets), Alerts: alerts, Notices: notices,
			RosterGone: each(st.Gone, nodeName), Cluster: st.Cluster.ID, Leader: string(st.Leader), Nodes: each(st.Nodes, nodeStatusToPB), Node: string(st.Node), Dev: st.Cluster.Dev,
			MasterPostQuantum: st.PostQuantum, MasterPostQuantumSince: stamp(st.PostQuantumSince),
			MasterGeneration: st.Generation, RosterVersion: st.Roster, LogSize: st.LogSize, Index: st.Index,
			FeatureLevel: st.Cluster.FeatureLevel, AdministratorsUntil: stamp(st.AdministratorsUntil), Leaderless: st.Leaderless,
			LeaseLength: period(st.Lease), RevocationWait: period(st.Wait), RevocationWaitLow: period(st.LowWait),
			MayDecrypt: each(st.Graces, graceToPB), NeededDatacenters: st.NeededDatacenters, UnsealedDatacenter: st.UnsealedDatacenter,
			Keys: uint64(st.Keys.Living), KeysLeft: uint64(st.Keys.Left()), DestroyedKeys: uint64(st.Keys.Destroyed), NamesLeft: uint64(st.Keys.NamesLeft()),
			ReplicaComparison: comparisonToPB(st.Replicas.Last), ComparingSince: stamp(st.Replicas.Running),
		}, err
	})
}

func comparisonToPB(r *replicas.Result) *vaultpb.ReplicaComparison {
	if r == nil {
		return nil
	}
	c := &vaultpb.ReplicaComparison{BeganAt: stamp(r.Began), Index: r.Index, Compared: each(r.Compared, nodeName)}
	for _, s := range r.Skipped {
		c.Skipped = append(c.Skipped, &vaultpb.SkippedReplica{Node: string(s.Node), Why: s.Why})
	}
	for _, group := range r.Groups {
		c.Groups = append(c.Groups, &vaultpb.ReplicaGroup{Nodes: each(group, nodeName)})
	}
	return c
}

// ListNodes implements vaultpb.ClusterServer.
func (s clusterServer) ListNodes(ctx context.Context, _ *vaultpb.ListNodesRequest) (*vaultpb.ListNodesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListNodesReply, error) {
		all, err := s.vault.Members.List(ctx, c)
		return &vaultpb.ListNodesReply{Items: each(all.Nodes, nodeToPB), RosterGone: each(all.Gone, nodeName), Index: all.Index}, err
	})
}

// CreateJoinToken implements vaultpb.ClusterServer.
func (s clusterServer) CreateJoinToken(ctx context.Context, r *vaultpb.CreateJoinTokenRequest) (*vaultpb.CreateJoinTokenReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CreateJoinTokenReply, error) {
		t, expires, index, err := s.vault.Members.CreateJoinToken(ctx, c, fsm.RequestID(r.GetRequestId()), members.Invitation{Node: fsm.NodeID(r.GetNode()), Life: duration(r.GetTtl()), Witness: r.GetWitness()})
		if err != nil {
			return nil, err
		}
		text, err := t.Reveal()
		return &vaultpb.CreateJoinTokenReply{Token: text, Node: string(t.Node), ExpiresAt: timestamppb.New(expires), Index: index}, err
	})
}

// IssueCertificate implements vaultpb.ClusterServer.
func (s clusterServer) IssueCertificate(ctx context.Context, r *vaultpb.IssueCertificateRequest) (*vaultpb.IssueCertificateReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.IssueCertificateReply, error) {
		cert, rec, index, err := s.vault.Members.IssueCertificate(ctx, c, fsm.RequestID(r.GetRequestId()), members.CertificateRequest{
			Role: fsm.Role(r.GetRole()), Name: r.GetName(), CSR: r.GetCsr(), Life: duration(r.GetTtl()), Returning: r.GetReturning(),
			Chained: r.GetChained(), Signature: warrant.Signature{Key: r.GetSigningKey(), Value: r.GetSignature()},
		})
		if err != nil {
			return nil, err
		}
		return &vaultpb.IssueCertificateReply{
			Certificate: cert.Raw, Ca: s.vault.Control.State().Cluster().Authority.Certificate, Record: certificateToPB(rec), Index: index,
		}, nil
	})
}

// GetAuthority implements vaultpb.ClusterServer.
func (s clusterServer) GetAuthority(ctx context.Context, _ *vaultpb.GetAuthorityRequest) (*vaultpb.AuthorityReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.AuthorityReply, error) {
		return authorityToPB(s.vault.Authority.Present(ctx, c))
	})
}

// ReplaceAuthority implements vaultpb.ClusterServer.
func (s clusterServer) ReplaceAuthority(ctx context.Context, r *vaultpb.ReplaceAuthorityRequest) (*vaultpb.AuthorityReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.AuthorityReply, error) {
		return authorityToPB(s.vault.Authority.Replace(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetReason()))
	})
}

func authorityToPB(a fsm.Authority, index uint64, err error) (*vaultpb.AuthorityReply, error) {
	if err != nil {
		return nil, err
	}
	c, err := x509.ParseCertificate(a.Certificate)
	if err != nil {
		return nil, fmt.Errorf("the cluster CA: %w", err)
	}
	return &vaultpb.AuthorityReply{
		Certificate: a.Certificate, NotAfter: timestamppb.New(c.NotAfter), Key: string(a.Key), Since: a.Since, Vouched: uint32(len(a.Links)), Index: index, Outlived: a.Outlived != 0,
	}, nil
}

// RevokeCertificate implements vaultpb.ClusterServer.
func (s clusterServer) RevokeCertificate(ctx context.Context, r *vaultpb.RevokeCertificateRequest) (*vaultpb.OrderReply, error) {
	if r.Serial != nil && r.GetSerial() == "" { // it does not mean all of them
		return nil, kind.New(kind.InvalidArgument, "the serial number is empty; omit it to revoke every certificate of the role and name", nil)
	}
	return s.order(ctx, r, fsm.RevokeCertificates{Role: fsm.Role(r.GetRole()), Name: r.GetName(), Serial: pki.SerialOf(r.GetSerial()), Reason: r.GetReason(), Except: pki.SerialOf(r.GetExcept())})
}

// ListCertificates implements vaultpb.ClusterServer.
func (s clusterServer) ListCertificates(ctx context.Context, r *vaultpb.ListCertificatesRequest) (*vaultpb.ListCertificatesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListCertificatesReply, error) {
		p, err := s.vault.Members.Certificates(ctx, c, r.GetPageToken(), int(r.GetPageSize()))
		return &vaultpb.ListCertificatesReply{Items: each(p.Certificates, certificateToPB), NextPageToken: p.Next, Index: p.Index}, err
	})
}

// Seal implements vaultpb.ClusterServer.
func (s clusterServer) Seal(ctx context.Context, r *vaultpb.SealRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.SealCluster{Reason: r.GetReason()})
}

// ConfirmClock implements vaultpb.ClusterServer.
func (s clusterServer) ConfirmClock(ctx context.Context, r *vaultpb.ConfirmClockRequest) (*vaultpb.ConfirmClockReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ConfirmClockReply, error) {
		done, err := s.vault.Control.Order(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.ConfirmClock{Time: fsm.TimeOf(r.GetTime().AsTime()), Reason: r.GetReason()})
		return &vaultpb.ConfirmClockReply{Time: stamp(s.vault.Control.State().Cluster().Kept.Time), Index: done.Index}, err
	})
}

// ChangeNode implements vaultpb.ClusterServer.
func (s clusterServer) ChangeNode(ctx context.Context, r *vaultpb.ChangeNodeRequest) (*vaultpb.ChangeNodeReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ChangeNodeReply, error) {
		index, err := s.vault.Members.ChangeNode(ctx, c, fsm.RequestID(r.GetRequestId()), members.NodeChange{
			Node: fsm.NodeID(r.GetNode()), Action: nodeActionOf(r), Reason: r.GetReason(),
			WithoutReceipts: r.GetWithoutReceipts(), Stolen: r.GetStolen(), KeepTokens: r.GetKeepTokens(),
		})
		return &vaultpb.ChangeNodeReply{Node: r.GetNode(), Index: index}, err
	})
}

// nodeActionOf has every removal checked for the quorum that it leaves, unless it is forced.
func nodeActionOf(r *vaultpb.ChangeNodeRequest) members.NodeAction {
	if r.GetAction() == vaultpb.NodeAction_NODE_ACTION_REMOVE && !r.GetForce() {
		return members.NodeRemoveIfSafe
	}
	return nodeActions[r.GetAction()]
}

// RaiseFeatureLevel implements vaultpb.ClusterServer.
func (s clusterServer) RaiseFeatureLevel(ctx context.Context, r *vaultpb.RaiseFeatureLevelRequest) (*vaultpb.RaiseFeatureLevelReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RaiseFeatureLevelReply, error) {
		raised, err := s.vault.RaiseFeatureLevel(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetLevel())
		postponed := each(raised.Postponed, func(l fsm.Loss) *vaultpb.PostponedDestruction {
			return &vaultpb.PostponedDestruction{Name: string(l.Key), Version: uint32(l.Version), DestroyAt: stamp(l.At)}
		})
		return &vaultpb.RaiseFeatureLevelReply{
			FeatureLevel: raised.Level, Index: raised.Index, Postponed: postponed, RotatedMacKeyCount: raised.RotatedMACKeyCount,
			RotatedMacKeys: each(raised.RotatedMACKeys, func(name fsm.KeyName) string { return string(name) }),
		}, err
	})
}
