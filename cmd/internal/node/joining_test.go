package node

import (
	"crypto/sha256"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// join admits a node with a one-time token made through one node, and starts it.
func (w *world) join(id fsm.NodeID, through *process) *process {
	w.t.Helper()
	token := w.newToken(id)
	invitation := w.invite(id, through)
	m, err := w.knock(id, token, invitation, through)
	w.must(err)
	m.Seed, err = datadir.NewSeed(w.config(id).DataDir, token, m.Level)
	w.must(err)
	w.must(datadir.SaveMembership(w.config(id).DataDir, m))
	w.must(token.Close())
	return w.start(id)
}

// invite makes a token and carries it as an operator does: as text.
func (w *world) invite(id fsm.NodeID, through *process) members.JoinToken {
	w.t.Helper()
	t, _, _, err := through.vault.Members.CreateJoinToken(w.ctx(), w.admin, request(), members.Invitation{Node: id, Witness: id == w.witness})
	w.must(err)
	text, err := t.Reveal()
	w.must(err)
	parsed, err := members.ParseJoinToken(text)
	w.must(err)
	return parsed
}

// fingerprint is by which joining nodes know a member.
func (p *process) fingerprint() cluster.Fingerprint { return sha256.Sum256(p.membership.Key()) }

// knock is the new node's call.
func (w *world) knock(id fsm.NodeID, token hsm.Token, t members.JoinToken, at *process) (members.Membership, error) {
	w.t.Helper()
	payload, err := members.JoinRequest(t, w.config(id).Member(), token)
	w.must(err)
	raw, err := cluster.JoinCall(w.ctx(), w.net.Host(string(id)), at.cfg.Cluster.Advertise, at.fingerprint(), payload)
	if err != nil {
		return members.Membership{}, err
	}
	return members.JoinReply(raw)
}

// reopenToken opens the token of a node that is not running.
func (w *world) reopenToken(id fsm.NodeID) hsm.Token {
	w.t.Helper()
	token, err := soft.Open(filepath.Join(w.config(id).DataDir, token.SoftFile), pin, cheap)
	w.must(err)
	return token
}
