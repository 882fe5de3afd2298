package alert

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// EventRule is the wording of one kind of misuse. Unlike a Rule's alert, an event stays until somebody acknowledges it.
type EventRule struct {
	Kind fsm.MisuseKind
	// What is for receivers, so it names nobody. Why says why it matters.
	What, Why string

	stop func(*fsm.Misuse) string // the command that stops it
}

// EventRules has a row for each of fsm.MisuseKinds.
var EventRules = []EventRule{
	{fsm.DecoyTouched, "a decoy key was touched", "no legitimate caller has a reason to touch it", revoke},
	{fsm.WalletRefused, "a wallet refused to sign", "an attacker may have the credential, and can spend what the rules allow", suspend},
	{fsm.DestructionTried, "a version that is scheduled for destruction was tried",
		"something still needs it, and what it protects is lost when it is destroyed", cancelDestruction},
	{fsm.LimitExhausted, "a wallet limit or a usage limit is exhausted",
		"either the key is misused, or legitimate requests are refused until the limit is renewed or raised", suspend},
	{fsm.LimitNearlySpent, "a wallet limit or a usage limit is 80 % spent",
		"either the key is misused, or legitimate requests will soon be refused", suspend},
	{fsm.CompromisedTried, "a compromised key was tried", "the caller is an attacker, or has not moved to the key's new version", deny},
	{fsm.RevokedCredential, "a revoked credential was tried",
		"a program was not given its new credential, or an attacker has the old one and may have others", revokeOthers},
}

// EventRuleOf finds the row of a kind.
func EventRuleOf(kind fsm.MisuseKind) EventRule {
	for _, r := range EventRules {
		if r.Kind == kind {
			return r
		}
	}
	return EventRule{Kind: kind, What: string(kind), stop: investigate}
}

// Severity is Critical or Warning.
func (r EventRule) Severity() string {
	if r.Kind.Critical() {
		return Critical
	}
	return Warning
}

// DescribeEvent says who tried what, and how to stop it. It is only for those who may see the event.
func DescribeEvent(m *fsm.Misuse) (what, next string) {
	r := EventRuleOf(m.Kind)
	what = r.What + ": "
	switch {
	case m.Folded && m.Who == "":
		what += "too many identities to list"
	case m.Who == "":
		what += "a caller without a valid credential"
	default:
		what += string(fsm.WhoOf(m.Who))
	}
	what += when(m.Action != "", " tried %s", m.Action) + when(m.Action == "", " made the latest use")
	what += when(m.Key != "", " with key %s", m.Key) + when(m.Version != 0, " version %d", m.Version)
	what += when(m.Folded, " in more cases than are listed")
	what += when(m.Address != "", ", from %s", m.Address) + when(m.Credential != "", ", credential %s", m.Credential)
	what += when(m.Count > 1, ", %d times until %s", m.Count, m.Last.Time().UTC().Format(time.DateTime+" MST"))
	what += when(m.Detail != "", " (%s)", m.Detail)
	if m.Folded {
		return what, revoke(m)
	}
	return what, r.stop(m)
}

func reason(m *fsm.Misuse) string { return fmt.Sprintf(` --reason "alert %s"`, m.ID) }

func investigate(*fsm.Misuse) string { return "conclave usage list --result refused" }

func suspend(m *fsm.Misuse) string {
	if m.Key == "" {
		return investigate(m)
	}
	return "conclave key suspend " + string(m.Key) + reason(m)
}

func cancelDestruction(m *fsm.Misuse) string {
	return fmt.Sprintf("conclave key cancel-destroy %s --version %d", m.Key, m.Version)
}

func deny(m *fsm.Misuse) string {
	if m.Who == "" {
		return "conclave incident " + string(m.Key)
	}
	return fmt.Sprintf("conclave deny %s %s %s%s", fsm.Quoted(fsm.WhoOf(m.Who)), fsm.RoleUser, m.Key, reason(m))
}

// revokeOthers is for an identity that may have no valid credential left.
func revokeOthers(m *fsm.Misuse) string {
	if command := revoke(m); command != investigate(m) {
		return command + "   # an administrator's step, if the identity has other credentials; this one is refused already"
	}
	return investigate(m)
}

// revoke takes every credential from the identity.
func revoke(m *fsm.Misuse) string {
	switch role := m.Who.Role(); role {
	case fsm.RoleAdministrator, fsm.RoleAuditor, fsm.RoleUser:
		return fmt.Sprintf("conclave client-cert revoke --role %s --name %s%s", role, fsm.Quoted(m.Who.Name()), reason(m))
	case fsm.RoleForeign:
		authority, identity, _ := strings.Cut(m.Who.Name(), "/")
		return fmt.Sprintf("conclave client-cert deny %s --identity %s%s", authority, fsm.Quoted(identity), reason(m))
	}
	return investigate(m)
}
