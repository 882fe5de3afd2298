package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// publicKey is that of one version.
type publicKey struct {
	*vaultpb.PublicKeyReply
	SHA256 [sha256.Size]byte // of the SubjectPublicKeyInfo
}

// publicKey fetches the version that the address names, or else the primary one. It returns nil if there is none to show.
func (v *visit) publicKey(k *vaultpb.Key) (*publicKey, error) {
	family := hsm.Algorithm(k.GetAlgorithm()).Family()
	kept := slices.ContainsFunc(k.GetVersions(), func(one *vaultpb.KeyVersion) bool {
		return !strings.HasPrefix(one.GetState(), fsm.StateDestroyed.String())
	})
	if family == hsm.FamilyCipher || family == hsm.FamilyMAC || !kept {
		return nil, nil
	}
	version, err := strconv.ParseUint(cmp.Or(v.get("version"), "0"), 10, 32)
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("%.40q is not the number of a version", v.get("version")), nil)
	}
	reply, err := v.GetPublicKey(v.ctx(), &vaultpb.GetPublicKeyRequest{
		Name: k.GetName(), Version: cmp.Or(uint32(version), k.GetPrimaryVersion()),
	})
	// The first is a secret key of an algorithm that this program does not know. Before a raise, the page must still offer to suspend.
	if kind.Of(err) == kind.InvalidArgument || kind.AwaitsRaise(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(reply.GetPem()))
	if block == nil {
		return nil, kind.New(kind.NotVerified, "the node sent a public key that is not PEM: ask another node", nil)
	}
	return &publicKey{reply, sha256.Sum256(block.Bytes)}, nil
}
