package members

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Lifetimes of join tokens.
const (
	defaultTokenLife = 15 * time.Minute
	maxTokenLife     = 24 * time.Hour
	tokenSecretSize  = 32
	maxTokenText     = 8 << 10
	// maxDoors with addresses of at most 261 bytes each fit into maxTokenText.
	maxDoors = 16
)

// JoinToken is what an operator carries to a new node: a one-time secret, and what the node needs to know the cluster for sure.
type JoinToken struct {
	hsm.Redacted
	ShownToken
}

// ShownToken is the form inside a token's text, and the only one that shows the secret: Reveal and ParseJoinToken alone take it by itself.
type ShownToken struct {
	Cluster string     `json:"cluster"`
	Node    fsm.NodeID `json:"node"`
	ID      string     `json:"id"`
	Secret  []byte     `json:"secret"`
	Doors   []Door     `json:"doors"`
}

// Door is a member that admits others, and the key by which it is known there.
type Door struct {
	Addr string `json:"addr"`
	Key  []byte `json:"key"` // SHA-256 of its identity key's SubjectPublicKeyInfo
}

const tokenPrefix = "conclave-join-1."

// Reveal returns the token as the operator gets it. Nothing else shows it.
func (t JoinToken) Reveal() (string, error) {
	b, err := json.Marshal(t.ShownToken)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b), err
}

// ParseJoinToken is total.
func ParseJoinToken(text string) (JoinToken, error) {
	rest, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	if !ok {
		if err := release.CheckMagic(control.ErrToken, "the join token has format", strings.TrimSpace(text), tokenPrefix); err != nil {
			return JoinToken{}, err
		}
		return JoinToken{}, fmt.Errorf("%w: it does not begin with %s", control.ErrToken, tokenPrefix)
	}
	if len(rest) > maxTokenText {
		return JoinToken{}, fmt.Errorf("%w: it has %d bytes, at most %d", control.ErrToken, len(rest), maxTokenText)
	}
	var t ShownToken
	b, err := base64.RawURLEncoding.DecodeString(rest)
	if err != nil || json.Unmarshal(b, &t) != nil || !t.complete() {
		return JoinToken{}, fmt.Errorf("%w: it is truncated or modified", control.ErrToken)
	}
	return JoinToken{ShownToken: t}, nil
}

func (t ShownToken) complete() bool {
	return len(t.Secret) == tokenSecretSize && len(t.Doors) != 0 && t.Cluster != "" && t.Node != "" && t.ID != "" &&
		!slices.ContainsFunc(t.Doors, func(d Door) bool { return d.Addr == "" || len(d.Key) != sha256.Size })
}

// Invitation is what a join token is for.
type Invitation struct {
	Node    fsm.NodeID
	Life    time.Duration // 0: defaultTokenLife
	Witness bool          // only a witness can join with it, else only another node
}

// CreateJoinToken makes a token for one named node. The cluster keeps only its hash.
func (k *Keeper) CreateJoinToken(ctx context.Context, c policy.Principal, id fsm.RequestID, i Invitation) (JoinToken, time.Time, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.CreateJoinToken{}), fsm.Resource{})
	if err != nil {
		return JoinToken{}, time.Time{}, 0, err
	}
	if i.Life = cmp.Or(i.Life, defaultTokenLife); i.Life < 0 || i.Life > maxTokenLife {
		return JoinToken{}, time.Time{}, 0, fmt.Errorf("%w: a token for %s, at most %s", control.ErrInvalid, i.Life, maxTokenLife)
	}
	t, err := k.newToken(s, i.Node)
	if err != nil {
		return JoinToken{}, time.Time{}, 0, err
	}
	hash := sha256.Sum256(t.Secret)
	expires := fsm.TimeOf(k.plane.Now().Add(i.Life))
	r, err := k.plane.Write(ctx, c, id, i,
		fsm.CreateJoinToken{ID: t.ID, Node: i.Node, Hash: hash[:], ExpiresAt: expires, Witness: i.Witness})
	if err == nil && r.Repeat {
		err = &control.Refused{Code: fsm.CodeRequestReused, Message: "this request was answered before and the token is shown once; make another token"}
	}
	return t, expires.Time(), r.Index, err
}

func (k *Keeper) newToken(s *fsm.State, node fsm.NodeID) (JoinToken, error) {
	t := JoinToken{ShownToken: ShownToken{Cluster: s.Cluster().ID, Node: node, ID: uuid.NewString(), Secret: make([]byte, tokenSecretSize), Doors: doors(s.Nodes())}}
	return t, k.cfg.Token.Random(t.Secret)
}

// doors are where the new node may ask: one that answers is enough, and all 64 of a large cluster with long names would
// make a text over maxTokenText, which the new node refuses.
func doors(nodes []fsm.Node) []Door {
	nodes = slices.DeleteFunc(nodes, func(n fsm.Node) bool { return n.RemovedAt != 0 })
	var all []Door
	for _, n := range nodes[:min(len(nodes), maxDoors)] {
		key := sha256.Sum256(n.IdentityKey)
		all = append(all, Door{Addr: n.ClusterAddr, Key: key[:]})
	}
	return all
}

// joinRequest is what a new node sends; the connection is encrypted to a member that the token names.
type joinRequest struct {
	TokenID string   `cbor:"token_id"`
	Secret  []byte   `cbor:"secret"`
	Node    fsm.Node `cbor:"node"`
	Proof   []byte   `cbor:"proof"` // signature over proofOf with the node's identity key: it has the key
	// Understands is the newest feature level of the node's release. Releases of level 1 do not send it.
	Understands uint32 `cbor:"understands,omitempty"`
}

// proofOf is what a new node signs.
func proofOf(tokenID string, n fsm.Node) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "conclave/v1/join/%d/%s/%x/%x", len(tokenID), tokenID, n.IdentityKey, n.ExchangeKey))
	return sum[:]
}

// JoinRequest is the new node's side: what it sends.
func JoinRequest(t JoinToken, d Description, token hsm.Token) ([]byte, error) {
	n, err := d.Describe(token)
	if err != nil {
		return nil, err
	}
	proof, err := token.Identity().Sign(rand.Reader, proofOf(t.ID, n), crypto.SHA256)
	if err != nil {
		return nil, fmt.Errorf("signing with the node's identity key: %w", err)
	}
	return control.Encode(joinRequest{TokenID: t.ID, Secret: t.Secret, Node: n, Proof: proof, Understands: fsm.FeatureLevel})
}

// JoinReply takes the answer to a JoinRequest apart.
func JoinReply(raw []byte) (Membership, error) {
	return control.Open[Membership](func() ([]byte, error) { return raw, nil })
}

// HandleJoin admits a node that presents a token. Any node can, sealed or not: it checks the token, seals the gossip key to the new node, and lets nothing out
// before the state machine has used the token up. The new node gets no more than that: custodians decide about shares, and the authority signs only for nodes of their roster.
func (k *Keeper) HandleJoin(ctx context.Context, payload []byte) ([]byte, error) {
	return k.HandleJoinWith(ctx, payload, nil)
}

// HandleJoinWith is HandleJoin for a restored cluster. An admitted node also gets the lost nodes' settings, which hold no secret.
func (k *Keeper) HandleJoinWith(ctx context.Context, payload, savedSettings []byte) ([]byte, error) {
	return control.Serve(payload, func(q joinRequest) (Membership, error) {
		m, err := k.admit(ctx, q)
		if err == nil {
			m.SavedSettings = savedSettings
		}
		return m, err
	})
}

func (k *Keeper) admit(ctx context.Context, q joinRequest) (Membership, error) {
	s, err := k.plane.Current(ctx)
	if err != nil {
		return Membership{}, err
	}
	if err := k.checkToken(s, q); err != nil {
		return Membership{}, err
	}
	// Such a node would use up its token, become a member, and stop at the first entry that it cannot read.
	if understands := max(q.Understands, 1); understands < s.FeatureLevel() {
		return Membership{}, fmt.Errorf("%w: the cluster is at feature level %d, and this node's release understands %d: "+
			"upgrade this node, and start it again with the same token", control.ErrInvalid, s.FeatureLevel(), understands)
	}
	if err := admitsDevice(s, q.Node.Device); err != nil {
		return Membership{}, err
	}
	n := q.Node
	n.JoinedAt = fsm.TimeOf(k.plane.Now())
	if err := k.equip(s, &n, q); err != nil {
		return Membership{}, err
	}
	hash := sha256.Sum256(q.Secret)
	if _, err := k.plane.Report(ctx, fsm.AdmitNode{TokenID: q.TokenID, TokenHash: hash[:], Node: n, GossipSince: s.Cluster().GossipSince}); err != nil {
		return Membership{}, err
	}
	s = k.plane.State()
	admitted, found := s.Node(n.ID) // of the first try, if this was a repeat
	if !found {
		return Membership{}, fmt.Errorf("node %s was admitted and is not in the state: this is a defect", n.ID)
	}
	m := Membership{ClusterID: s.ClusterID(), Node: n.ID, GossipKey: admitted.GossipKey, Index: s.Applied(), Level: s.FeatureLevel()}
	for _, peer := range s.Nodes() {
		m.Members = append(m.Members, Introduction{ID: peer.ID, Addr: peer.ClusterAddr, Key: peer.IdentityKey})
	}
	return m, nil
}

// checkToken refuses early what the state machine would refuse, so that the log has no entries of strangers. One text for every
// cause: a stranger learns nothing of which tokens exist.
func (k *Keeper) checkToken(s *fsm.State, q joinRequest) error {
	t, found := s.JoinToken(q.TokenID)
	hash := sha256.Sum256(q.Secret)
	if !found || subtle.ConstantTimeCompare(t.Hash, hash[:]) != 1 || t.Node != q.Node.ID || fsm.TimeOf(k.plane.Now()).After(t.ExpiresAt) ||
		(t.UsedBy != nil && string(t.UsedBy) != string(q.Node.IdentityKey)) {
		k.log.Warn("a join was refused", "node", string(q.Node.ID), "token", q.TokenID)
		return fmt.Errorf("%w: it is unknown, used, expired, or for another node; make one with: %s", control.ErrToken,
			suggest.Command("conclave node token %s", q.Node.ID))
	}
	return nil
}

// equip checks that the new node has its key, and gives it the gossip key.
func (k *Keeper) equip(s *fsm.State, n *fsm.Node, q joinRequest) error {
	public, err := x509.ParsePKIXPublicKey(n.IdentityKey)
	identity, ok := public.(*ecdsa.PublicKey)
	if err != nil || !ok || !ecdsa.VerifyASN1(identity, proofOf(q.TokenID, *n), q.Proof) {
		return fmt.Errorf("%w: the request is not signed with the node's identity key", control.ErrInvalid)
	}
	own, found := s.Node(k.plane.Node)
	if !found {
		return fmt.Errorf("%w: node %s is not in the state yet", control.ErrUnavailable, k.plane.Node)
	}
	key, err := OpenGossipKey(k.cfg.Token, s.ClusterID(), own.ID, own.GossipKey)
	if err != nil {
		return err
	}
	defer clear(key)
	n.Certificate = nil
	n.GossipKey, err = ceremony.SealToNode(n.ExchangeKey, gossipInfo(s.ClusterID(), n.ID), key)
	return err
}
