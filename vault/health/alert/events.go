package alert

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// EventRule is the wording of one kind of misuse. Unlike a Rule's alert, an event stays until somebody acknowledges it.
type EventRule struct {
	Kind fsm.MisuseKind
	// What is for receivers, so it names nobody. Why says why it matters.
	What, Why string

	remedy Remedy
}

// Remedy is the step that stops a misuse.
type Remedy string

// The remedies. Each applies to the caller, key and version of its event.
const (
	RevokeCaller      Remedy = "revoke-caller" // takes every credential from the identity
	DenyCaller        Remedy = "deny-caller"   // denies the identity this key
	SuspendKey        Remedy = "suspend-key"
	CancelDestruction Remedy = "cancel-destruction"
	AnalyseIncident   Remedy = "analyse-incident"
	ReadRefusals      Remedy = "read-refusals" // the event names nothing that could be stopped
)

// EventRules has a row for each of fsm.MisuseKinds.
var EventRules = []EventRule{
	{fsm.DecoyTouched, "a decoy key was touched", "no legitimate caller has a reason to touch it", RevokeCaller},
	{fsm.WalletRefused, "a wallet refused to sign",
		"an attacker may have the credential, and can spend what the rules allow", SuspendKey},
	{fsm.DestructionTried, "a version that is scheduled for destruction was tried",
		"something still needs it, and what it protects is lost when it is destroyed", CancelDestruction},
	{fsm.LimitExhausted, "a wallet limit or a usage limit is exhausted",
		"either the key is misused, or legitimate requests are refused until the limit is renewed or raised", SuspendKey},
	{fsm.LimitNearlySpent, "a wallet limit or a usage limit is 80 % spent",
		"either the key is misused, or legitimate requests will soon be refused", SuspendKey},
	{fsm.CompromisedTried, "a compromised key was tried",
		"the caller is an attacker, or has not moved to the key's new version", DenyCaller},
	{fsm.RevokedCredential, "a revoked credential was tried",
		"a program was not given its new credential, or an attacker has the old one and may have others", RevokeCaller},
}

// EventRuleOf finds the row of a kind.
func EventRuleOf(kind fsm.MisuseKind) EventRule {
	for _, r := range EventRules {
		if r.Kind == kind {
			return r
		}
	}
	return EventRule{Kind: kind, What: string(kind), remedy: ReadRefusals}
}

// Severity is Critical or Warning.
func (r EventRule) Severity() string {
	if r.Kind.Critical() {
		return Critical
	}
	return Warning
}

// SeverityOf is that of the event's kind, except for a stale MAC.
func SeverityOf(m *fsm.Misuse) string {
	if m.Critical() {
		return Critical
	}
	return Warning
}

// DescribeEvent says who tried what, and how to stop it. It is only for those who may see the event.
func DescribeEvent(m *fsm.Misuse) (what, next string) {
	what = EventRuleOf(m.Kind).What + ": " + Caller(m)
	what += when(m.Action != "", " tried %s", m.Action) + when(m.Action == "", " made the latest use")
	what += when(m.Key != "", " with key %s", m.Key) + when(m.Version != 0, " version %d", m.Version)
	what += when(m.Folded, " in more cases than are listed")
	what += when(m.Address != "", ", from %s", m.Address) + when(m.Credential != "", ", credential %s", m.Credential)
	what += when(m.Count > 1, ", %d times until %s", m.Count, m.Last.Time().UTC().Format(time.DateTime+" MST"))
	what += when(m.Detail != "", " (%s)", m.Detail)
	next = remedyCommand(m)
	if m.Kind == fsm.RevokedCredential && !m.Folded && RemedyOf(m) == RevokeCaller {
		next += "   # an administrator's step, if the identity has other credentials; this one is refused already"
	}
	return what, next
}

// Caller names the identity that caused an event, or says why it has no name.
func Caller(m *fsm.Misuse) string {
	switch {
	case m.Who != "":
		return string(fsm.WhoOf(m.Who))
	case m.Folded:
		return "too many identities to list"
	}
	return "a caller without a valid credential"
}

// RemedyOf returns the remedy of an event's kind, or the next best if the event lacks the key or the caller for it.
func RemedyOf(m *fsm.Misuse) Remedy {
	revocable := []fsm.Role{fsm.RoleAdministrator, fsm.RoleAuditor, fsm.RoleUser, fsm.RoleForeign}
	switch r := EventRuleOf(m.Kind).remedy; {
	case r == DenyCaller && m.Key != "" && m.Who == "":
		return AnalyseIncident
	case r == ReadRefusals, r != RevokeCaller && m.Key != "":
		return r
	case slices.Contains(revocable, m.Who.Role()):
		return RevokeCaller
	}
	return ReadRefusals
}

func remedyCommand(m *fsm.Misuse) string {
	reason := "alert " + m.ID
	switch RemedyOf(m) {
	case SuspendKey:
		return suggest.Command("conclave key suspend %s --reason %s", m.Key, reason)
	case CancelDestruction:
		return suggest.Command("conclave key cancel-destroy %s --version %d", m.Key, m.Version)
	case AnalyseIncident:
		return suggest.Command("conclave incident %s", m.Key)
	case DenyCaller:
		return suggest.Command("conclave deny %s %s %s --reason %s", fsm.WhoOf(m.Who), fsm.RoleUser, m.Key, reason)
	case RevokeCaller:
		if m.Who.Role() == fsm.RoleForeign {
			authority, identity, _ := strings.Cut(m.Who.Name(), "/")
			return suggest.Command("conclave client-cert deny %s --identity %s --reason %s", authority, identity, reason)
		}
		return suggest.Command("conclave client-cert revoke --role %s --name %s --reason %s", m.Who.Role(), m.Who.Name(), reason)
	default:
		return "conclave usage list --result refused"
	}
}
