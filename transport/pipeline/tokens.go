package pipeline

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
)

// authorizationKey is the header, or the key of gRPC's metadata, that carries an API token: "Bearer cvt_…" (RFC 6750).
// With "Proof ID" the secret stays with the client, whose handshake has proved it: see warrant.TokenKey.
const authorizationKey = "authorization"

// bearer is who makes a request that has this header. The token alone says who: a bad one never falls back to the connection's certificate.
func (v *visitor) bearer(header []string, s *fsm.State) *visitor {
	b := &visitor{CommonAuthInfo: v.CommonAuthInfo, door: v.door, remote: v.remote, address: v.address, from: v.from, proved: v.proved, clock: v.clock, conn: v.conn, exit: v.exit}
	scheme, text, _ := strings.Cut(header[0], " ")
	id, hash, err := derivedHashes.parse(strings.TrimSpace(text))
	switch {
	case len(header) == 1 && scheme == "Proof" && warrant.IsTokenID(text):
		b.serial, b.secret = text, &b.proved
		b.findToken(s)
	case len(header) > 1 || !strings.EqualFold(scheme, "Bearer"):
		b.err = fmt.Errorf("%w: send one header, Authorization: Bearer TOKEN", policy.ErrUnauthenticated)
	case err != nil:
		b.err = fmt.Errorf("%w: %w", policy.ErrUnauthenticated, err)
	default:
		b.serial, b.secret = id, hash
		b.findToken(s)
	}
	return b
}

// findToken looks a bearer's token up. Whether it was revoked is asked later, by policy, as for a certificate.
func (v *visitor) findToken(s *fsm.State) {
	t := s.CertificateRecord(v.serial)
	if t == nil || t.Token == nil || t.Token.Terms.AWS || subtle.ConstantTimeCompare(t.Key[:], v.secret[:]) != 1 {
		v.err = fmt.Errorf("%w: this cluster has no such token; ask an administrator to create one (conclave token create), or log in again",
			policy.ErrUnauthenticated)
		return
	}
	v.hold(s, t)
}

// hold makes the visitor the holder of a token whose secret they have proved, if its terms admit them.
func (v *visitor) hold(s *fsm.State, t *fsm.Certificate) {
	id, terms := fsm.ActorOf(s.ClusterID(), t.Role, t.Name), t.Token.Terms
	v.name, v.until = string(id), t.End().Time()
	switch {
	case len(terms.Networks) > 0 && !slices.ContainsFunc(terms.Networks, func(network string) bool {
		p, err := netip.ParsePrefix(network)
		return err == nil && p.Contains(v.from)
	}):
		v.err = fmt.Errorf("%w: the token is bound to networks, and %s is in none of them", policy.ErrUnauthenticated, v.from)
	case t.Token.Bound() && terms.ClientKey != v.proved:
		v.err = fmt.Errorf("%w: the token is bound to a client's key; connect with a certificate for that key", policy.ErrUnauthenticated)
	default:
		v.who, v.err = policy.Principal{ID: id, Credential: t.Credential, Factors: policy.FactorToken, Groups: policy.NamesOf(t.Session().Groups)}, nil
	}
}

// settle asks the leader before a token is refused: it may have been made or renewed a moment ago, through another node.
func (v *visitor) settle(ctx context.Context, current func(context.Context) (*fsm.State, error)) {
	if v.secret == nil {
		return
	}
	if _, err := v.principal(); err == nil {
		return
	}
	if s, err := current(ctx); err != nil {
		v.err = err
	} else {
		v.findToken(s)
	}
}
