package misuse

import (
	"errors"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Call is a request that has been answered, by whichever protocol.
type Call struct {
	// Caller is what the credential claims, whether or not the cluster accepts it. Rejected is why the pipeline did not.
	Caller   policy.Principal
	Rejected error
	// Token is the id of a token whose secret was proved, or of a revoked AWS credential. It counts where Caller is empty.
	Token string

	Action   fsm.Action // empty: the call did not come as far
	Implied  bool       // the call only stands for Action, so records name Method: see policy.NoteRefusedUse
	Method   string
	Address  string
	Key      fsm.KeyName
	Versions []fsm.Version // see policy.NotedKey
	Searched bool          // likewise
	// Revocation is the request id of a call that revokes a credential.
	Revocation fsm.RequestID
	Err        error
}

// Observe counts a call if it is misuse.
func (m *Monitor) Observe(c Call) {
	s := m.plane.State()
	m.noteAsked(s, c)
	if !s.Misuses().AreSupported() {
		return
	}
	for _, seen := range c.judge(s) {
		now, _ := m.plane.Clock.Known()
		seen.First, seen.Last, seen.Seen, seen.Count = fsm.TimeOf(now), fsm.TimeOf(now), s.Applied(), 1
		m.add(s, seen.Cleaned())
	}
}

// judge returns one record for each condition that the call meets.
func (c Call) judge(s *fsm.State) (all []fsm.Misuse) {
	who, credential, revoked := c.identify(s)
	k, uses := s.KeyRecord(c.Key), c.Action.Deed().Uses()
	found := func(kind fsm.MisuseKind, version fsm.Version, which string) {
		m := fsm.Misuse{Kind: kind, Who: who, Version: version, Which: which, Action: c.Method, Credential: credential, Address: c.Address}
		if c.Action != "" && !c.Implied {
			m.Action = string(c.Action)
		}
		if k != nil {
			m.Key = k.Name
		}
		if m.Detail = "it was allowed"; c.Err != nil {
			m.Detail = c.Err.Error()
		} else if c.Searched {
			m.Detail = "no usable version matched its input"
		}
		all = append(all, m)
	}
	// A caller who revokes their own credential loses the reply, and their client repeats the request.
	if revoked && (errors.Is(c.Err, policy.ErrUnauthenticated) || unavailable(c.Err)) && !c.repeatsRevocation(s, who) {
		found(fsm.RevokedCredential, 0, credential)
	}
	if k == nil {
		return all
	}
	// Overseers must be able to read and administer a decoy.
	if s.Misuses().Decoy(k.Name) && (uses || denied(c.Err) || !oversees(s, c.Caller, s.OfKey(k.Name))) {
		found(fsm.DecoyTouched, 0, "")
	}
	// A key's condition is not held against a caller without a valid credential, or anyone could raise critical alerts.
	if !uses || awaitsApproval(c.Err) || errors.Is(c.Err, policy.ErrUnauthenticated) {
		return all
	}
	switch {
	case hasCode(c.Err, fsm.CodeBudget) && s.Ledger().Unaccounted(k): // a restore has caused it, and keys-held says so
	case routine(c.Err):
	case hasCode(c.Err, fsm.CodeBudget):
		found(fsm.LimitExhausted, 0, "")
	case k.Kind().Marks.Wallet && (refused(c.Err) || errors.Is(c.Err, guard.ErrNotFound)): // by its address, without the right
		found(fsm.WalletRefused, 0, "")
	}
	versions := c.Versions
	if len(versions) == 0 && who != "" && refused(c.Err) { // before the guard was asked
		versions = []fsm.Version{0}
	}
	for _, n := range slices.Compact(slices.Sorted(slices.Values(versions))) {
		if n == 0 {
			n = k.Primary
		}
		switch v := k.VersionRecord(n); {
		case v == nil:
		case v.State == fsm.StateDestroyScheduled && !c.verifies():
			found(fsm.DestructionTried, n, c.whichAttempt(s, k, v))
		case !v.CompromisedAt.IsZero() || v.StolenTwin(s):
			found(fsm.CompromisedTried, n, "")
		}
	}
	return all
}

// whichAttempt returns fsm.StaleMAC or "". Every other failed search stays critical, because it can be the only sign of an archive.
func (c Call) whichAttempt(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion) string {
	if f := s.Schedule().Finish(k, v); c.Searched && c.Action == fsm.OpVerifyMAC && f.By == fsm.ByDataLifetime && f.Reached(s.Time()) {
		return fsm.StaleMAC
	}
	return ""
}

// identify names the holder of a genuine credential, valid or not. It never takes a name from a certificate that the cluster does not
// know: its maker could blame somebody else, and so hide the record from them.
func (c Call) identify(s *fsm.State) (who fsm.Actor, credential string, revoked bool) {
	if t := s.CertificateRecord(c.Token); c.Caller.ID == "" && t != nil {
		return fsm.ActorOf(s.ClusterID(), t.Role, t.Name), t.Serial, t.RevokedAt != 0
	}
	if c.Caller.ID == "" {
		return "", "", errors.Is(c.Rejected, policy.ErrRevoked)
	}
	err := policy.Identify(s, c.Caller)
	if revoked = errors.Is(err, policy.ErrRevoked); err != nil && !revoked {
		return "", "", false
	}
	if record, recorded := s.Certificate(c.Caller.Credential); recorded {
		return fsm.ActorOf(s.ClusterID(), record.Role, record.Name), record.Serial, revoked
	}
	return c.Caller.ID, c.Caller.Shown(), revoked
}

func (c Call) repeatsRevocation(s *fsm.State, who fsm.Actor) bool {
	return c.Revocation != "" && s.Remembers(who, c.Revocation)
}

func hasCode(err error, codes ...fsm.Code) bool {
	r, is := errors.AsType[*control.Refused](err)
	return is && slices.Contains(codes, r.Code)
}

func routine(err error) bool {
	r, is := errors.AsType[*control.Refused](err)
	return is && r.Routine
}

func awaitsApproval(err error) bool {
	return errors.Is(err, guard.ErrNeedsApproval) || hasCode(err, fsm.CodeNeedsApproval)
}

func denied(err error) bool {
	return errors.Is(err, policy.ErrDenied) || errors.Is(err, policy.ErrUnauthenticated)
}

// refused reports whether the caller's rights, or the key's kind, state or rules, stood in the way.
func refused(err error) bool {
	return denied(err) || errors.Is(err, guard.ErrKeyState) || errors.Is(err, guard.ErrWrongKey) ||
		hasCode(err, fsm.CodeDenied, fsm.CodeState, fsm.CodeLimit, fsm.CodeUnsupported)
}

// unavailable is what a node without a quorum answers in place of a refusal.
func unavailable(err error) bool {
	return errors.Is(err, control.ErrUnavailable) || errors.Is(err, guard.ErrUnavailable) || errors.Is(err, guard.ErrNoLease)
}
