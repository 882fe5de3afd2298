package members

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Membership is what a node must know of its cluster before it has any state: enough to speak with its members. It holds no clear
// secret, and rests in a file beside the state.
type Membership struct {
	ClusterID string     `json:"cluster_id"`
	Node      fsm.NodeID `json:"node"`
	GossipKey []byte     `json:"gossip_key"` // sealed to this node's exchange key
	// Members are this node and those that it may take the replicated log from, by the state at Index: it has none of its own yet.
	Members []Introduction `json:"members"`
	Index   uint64         `json:"index,omitempty"`
	// Genesis is the hash of the first roster, and Epoch the latest that this node took part in: what a proof of a later one is compared with (epoch.Succession). Empty before the genesis.
	Genesis []byte `json:"genesis_roster,omitempty"`
	Epoch   uint32 `json:"epoch,omitempty"`

	// Level is the cluster's feature level at Index. Releases before level 3 do not send it.
	Level uint32 `json:"level,omitempty"`
	// Seed is set by the node itself.
	Seed Seed `json:"seed,omitzero"`
	// SavedSettings is only in the reply to a node that joins after a restore: see Keeper.HandleJoinWith.
	SavedSettings []byte `json:"-" cbor:"saved_settings,omitempty"`
}

// Seed says how a data directory depends on the seed of its token (hsm.Token.MakeSeed). The zero value means that it does not.
type Seed struct {
	// Check identifies the seed, and reveals nothing about it.
	Check []byte `json:"check,omitempty"`
	// Original says that the first secret of the log key comes from the seed. It never changes. The token's own flag is not enough,
	// because a device can serve a new data directory while an older one is kept.
	Original bool `json:"original,omitempty"`
	// Seals says that the second secret of the log key seals all new records.
	Seals bool `json:"seals,omitempty"`
}

// Introduction is one member as a joining node is told of it.
type Introduction struct {
	ID   fsm.NodeID `json:"id"`
	Addr string     `json:"addr"`
	Key  []byte     `json:"key"` // its identity, DER SubjectPublicKeyInfo
}

// Key is this node's own, by which a program finds out whether it has another's token.
func (m Membership) Key() []byte {
	i := slices.IndexFunc(m.Members, func(n Introduction) bool { return n.ID == m.Node })
	if i < 0 {
		return nil
	}
	return m.Members[i].Key
}

// AddressConflict names the member whose cluster address this node had when it joined; empty if there was none. Raft allows one server
// for each address, so the leader sends this node nothing until that member has been removed or has moved.
func (m Membership) AddressConflict() string {
	own := slices.IndexFunc(m.Members, func(n Introduction) bool { return n.ID == m.Node })
	for i, other := range m.Members {
		if own >= 0 && i != own && other.Addr == m.Members[own].Addr {
			return fmt.Sprintf("node %s joined at the cluster address of member %s, and cannot catch up while that member has it; "+
				"if %[2]s is permanently lost, run: %s", m.Node, other.ID, suggest.Command("conclave node remove %s", other.ID))
		}
	}
	return ""
}

// gossipKeySize selects AES-256 in gossip.
const gossipKeySize = 32

func gossipInfo(cluster string, node fsm.NodeID) ceremony.Info {
	return ceremony.Info{ClusterID: cluster, Node: node, Purpose: ceremony.PurposeGossipKey}
}

// OpenGossipKey opens what a node's record or membership has, with the node's HSM. It is needed at every start, sealed or not.
func OpenGossipKey(t hsm.Token, cluster string, node fsm.NodeID, sealed []byte) ([]byte, error) {
	key, err := ceremony.OpenAtNode(t.Exchange(), gossipInfo(cluster, node), sealed)
	if err != nil {
		return nil, fmt.Errorf("opening the gossip key with this node's HSM: %w", err)
	}
	return key, nil
}

// openedKey is the gossip key of a state, so that the HSM is asked once.
type openedKey struct{ sealed, key []byte }

// Secret is 32 bytes that all members have for a purpose, sealed or not, and nobody else. It comes from the gossip key, so it changes when a node leaves.
// It is for what lives hours, such as a browser's session: no key of the vault is protected by it.
func (k *Keeper) Secret(purpose string) ([]byte, error) {
	s := k.plane.State()
	own, _ := s.Node(k.plane.Node)
	if len(own.GossipKey) == 0 {
		return nil, fmt.Errorf("%w: this node has not heard of its own admission yet", control.ErrUnavailable)
	}
	opened := k.gossip.Load()
	if opened == nil || !bytes.Equal(opened.sealed, own.GossipKey) {
		key, err := OpenGossipKey(k.cfg.Token, s.ClusterID(), own.ID, own.GossipKey)
		if err != nil {
			return nil, err
		}
		opened = &openedKey{own.GossipKey, key}
		k.gossip.Store(opened)
	}
	return hkdf.Key(sha256.New, opened.key, nil, "conclave/v1/secret/"+purpose, 32)
}
