package calendar

import (
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/keyinfo/keypin"
)

// remedy selects a command where the entry's kind does not.
type remedy uint8

const (
	usual remedy = iota
	rotate
	moveDate
	moveCallers
	keepPair
	replace
	reappoint
	revoke
)

// keyRemedy is for a deactivation that stops a whole key.
func (c Calendar) keyRemedy(k *fsm.Key, l fsm.Loss) remedy {
	v := k.VersionRecord(l.Version)
	// An issuer's new version must also be certified or published.
	rotationSuffices := k.Kind().Rotation >= fsm.RotatesByHand && !k.NoRotation && k.Issues == ""
	shortPeriod := l.At.Sub(v.ActivatedAt) <= Month // a new version would be announced from its first day
	by := c.pinsOf(k)
	pinned := by.funds || (by.aws && !isMAC(k) && !acceptsRotation(k))
	switch {
	case l.Done && by.funds:
		return keepPair
	case l.Done || k.Object != nil:
		return replace
	case v.Dates != nil && v.Dates.DeactivateAt == l.At: // a new version would inherit this date
		return moveDate
	case pinned:
		return keepPair
	case rotationSuffices && !shortPeriod && v.State == fsm.StateActive:
		return rotate
	}
	return replace
}

var fixedCommands = map[Kind]string{
	ExternalCA:      "conclave help external-ca",
	Administrators:  "conclave client-cert renew",
	Approvers:       "conclave client-cert renew",
	Drill:           "conclave ceremony drill --identity FILE",
	ClusterCA:       "conclave help certificates",
	NodeCertificate: "conclave help node-certificates",
	HostCertificate: "conclave help aws-xks",
	Disk:            "conclave help disk-full",
	UsageLog:        "conclave help archive",
	CA:              "conclave help ca-replace",
	Root:            "conclave help ca-root",
	CARenewal:       "conclave help ca-replace",
	VersionLimit:    "conclave help version-limit",
	Capacity:        "conclave help size-limits",
	AWSRotation:     keypin.Help,
	AWSKeyEnd:       keypin.Help,
	AddressChange:   keypin.Help,
	AddressEnd:      keypin.Help,
}

// Command returns what renews or replaces the entry. Where that takes several steps, it is the help topic that has them.
// It is empty for what needs none.
func (e Entry) Command() string {
	switch {
	case e.remedy == reappoint, e.Kind == Approvers && e.Past:
		return "conclave help approvers-expired"
	case e.record != nil:
		return e.credentialCommand()
	case e.Kind == Administrators && e.Past:
		return "conclave help last-administrator"
	case e.Kind == Grant:
		return suggest.Command("conclave review confirm %s", e.ID)
	case fixedCommands[e.Kind] != "":
		return fixedCommands[e.Kind]
	}
	return e.lossCommand()
}

func (e Entry) lossCommand() string {
	switch {
	case e.remedy == rotate:
		return suggest.Command("conclave key rotate %s", e.Name)
	case e.remedy == moveDate:
		return suggest.Command("conclave key update %s --version %d --deactivate-at TIME", e.Name, e.Version)
	case e.remedy == moveCallers:
		return suggest.Command("conclave key dependants %s --version %d", e.Name, e.Version)
	case e.remedy == keepPair:
		return keypin.Help
	case e.remedy == replace:
		return "conclave help key-stopped"
	case e.Kind == Destruction && !e.Past && !e.Renews:
		return suggest.Command("conclave key cancel-destroy %s --version %d --reason WHY", e.Name, e.Version)
	case e.Kind == RecipientEnd && !e.Renews:
		return "conclave help recipient-period"
	}
	return ""
}

func (e Entry) credentialCommand() string {
	life := e.record.NotAfter.Sub(e.record.NotBefore)
	ofAppliance := life.Truncate(day) > fsm.MaxCertificateLife
	switch {
	case e.remedy == revoke && e.Alert == "": // it may as well expire, and a machine that calls rarely may still have it
		return ""
	case e.Alert == KMIPClientsEnding || ofAppliance:
		return "conclave help kmip"
	case e.remedy == revoke && e.Kind == Certificate:
		return suggest.Command("conclave client-cert revoke --role %s --name %s --serial %s --reason replaced",
			e.Role, e.Name, e.ID)
	case e.remedy == revoke:
		return suggest.Command("conclave token revoke %s --reason replaced", e.ID)
	case e.remedy == usual && e.Kind == Certificate:
		return "conclave client-cert renew"
	case e.remedy == usual:
		return suggest.Command("conclave token renew %s", e.ID)
	case e.Past:
		return e.replacement(life).With("--returning").String()
	}
	return e.replacement(life).String()
}

// replacement creates a credential that is restricted as the entry's is, and lasts as long.
func (e Entry) replacement(life time.Duration) suggest.Part {
	token := e.record.Token
	if token == nil {
		if life > day { // its start is backdated
			life = life.Truncate(day)
		}
		return suggest.Args("conclave client-cert issue --role %s --name %s --ttl %s --out FOLDER/", e.Role, e.Name, span(life))
	}
	terms := token.Terms
	command := suggest.Args("conclave token create --role %s --name %s --ttl %s", e.Role, e.Name, span(terms.TTL))
	if terms.AWS {
		command = suggest.Args("conclave aws credential create --name %s --ttl %s", e.Name, span(life))
	} else if life > terms.TTL {
		command = command.With("--max-ttl %s", span(life))
	}
	if token.Bound() { // the cluster has only the hash of that public key
		command = command.With("--bind-to CERTIFICATE")
	}
	return command.With("%s %s --out FILE", suggest.Each("--from %s", terms.Networks), suggest.Each("--only-key %s", terms.Keys))
}

// span writes a duration exactly, as flags take it.
func span(d time.Duration) string {
	switch {
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return d.String()
}
