package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// exposure is a reason why an attacker with a quantum computer could learn a key.
type exposure string

const (
	byAlgorithm    exposure = "algorithm"     // the table of strengths does not rate it quantum-safe
	byMaster       exposure = "master"        // the master key is classical, so any backup reveals the key
	byFormerMaster exposure = "former-master" // the version is older than the first post-quantum master key, so older backups reveal it
	// The material has travelled under RSA, a curve or a client's TLS, or in a way that the cluster does not know.
	byImport  exposure = "imported"
	byExport  exposure = "exported"
	byHandout exposure = "handed-out"
)

// master is the master key in a report.
type master struct {
	Generation       uint32     `json:"generation"` // 0: there is none yet
	PostQuantum      bool       `json:"post_quantum"`
	PostQuantumSince *time.Time `json:"post_quantum_since"` // when the cluster's first post-quantum master key took effect
	Summary          string     `json:"summary"`
	BoundaryGaps     string     `json:"boundary_gaps,omitempty"` // names the nodes that remove the devices' boundary
}

func masterOf(s *vaultpb.StatusReply) master {
	return master{
		s.GetMasterGeneration(), s.GetMasterPostQuantum(), timeOf(s.GetMasterPostQuantumSince()), advice.MasterKey(s),
		advice.BoundaryGaps(s.GetNodes()),
	}
}

// exposures lists every reason that applies to a version. Destroying a version removes none, because recordings of it remain.
func (m master) exposures(k *vaultpb.Key, v *vaultpb.KeyVersion, strength Strength) []exposure {
	all := []exposure{}
	add := func(applies bool, e exposure) {
		if applies {
			all = append(all, e)
		}
	}
	add(!strength.QuantumSafe, byAlgorithm)
	if k.GetPublicOnly() { // the cluster has no secret to protect
		return all
	}
	add(!m.PostQuantum, byMaster)
	add(m.PostQuantumSince != nil && v.GetCreatedAt().AsTime().Before(*m.PostQuantumSince), byFormerMaster)
	add(v.GetOrigin() == "imported" || k.GetObject().GetRegistered(), byImport)
	add(v.GetExportedAt() != nil, byExport)
	add(advice.KindOf(k).HasFetchableSecret(), byHandout)
	return all
}

// exposuresOf lists the reasons of all versions that are not destroyed.
func exposuresOf(versions []version) []exposure {
	all := []exposure{}
	for _, v := range versions {
		if !strings.HasPrefix(v.State, "destroyed") {
			all = append(all, v.QuantumExposure...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// quantumNotes sum up for people, given the number of keys that have an exposure.
func (s *survey) quantumNotes(exposed int) []string {
	notes := []string{fmt.Sprintf("keys that a quantum computer could break, by their algorithm or by how they were protected: %d", exposed)}
	if s.master.Summary != "" {
		notes = append(notes, "the master key is "+s.master.Summary)
	}
	return notes
}
