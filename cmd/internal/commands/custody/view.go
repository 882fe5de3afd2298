package custody

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// ceremonyView is a ceremony as it is printed: who, where, what is still missing. Sealed shares and Feldman commitments are left
// out: they are for programs, and the commitments hide the master computationally only.
type ceremonyView struct {
	ID         string           `json:"id"`
	Purpose    string           `json:"purpose"`
	Phase      string           `json:"phase"`
	Reason     string           `json:"reason"`
	Motive     string           `json:"motive,omitempty"`
	StartedBy  string           `json:"started_by"`
	StartedAt  string           `json:"started_at"`
	ExpiresAt  string           `json:"expires_at"`
	EndedAt    *string          `json:"ended_at"`
	Cluster    string           `json:"cluster"`
	Dealer     string           `json:"dealer"`
	Threshold  uint32           `json:"threshold"`
	Roster     string           `json:"roster_sha256"`
	Nodes      []string         `json:"nodes"`
	Custodians []memberView     `json:"custodians"`
	Generation uint32           `json:"master_generation"`
	Check      []string         `json:"check_values"`
	Verdicts   []verdictView    `json:"verdicts"`
	Unsealed   []string         `json:"unsealed"`
	Steps      []map[string]any `json:"steps"`
}

type memberView struct {
	Name         string `json:"name"`
	Committed    bool   `json:"committed"`
	Revealed     bool   `json:"revealed"`
	Acknowledged bool   `json:"acknowledged"`
	Signed       bool   `json:"signed"`
}

type verdictView struct {
	Custodian string `json:"custodian"`
	Node      string `json:"node"`
	Accepted  bool   `json:"accepted"`
	Reason    string `json:"reason"`
	At        string `json:"at"`
}

// commandOf are the purposes that have another name in the log than the command.
var commandOf = map[fsm.Purpose]string{fsm.PurposeGenesis: "generate", fsm.PurposeAppointment: "appoint"}

// recordedAs is the purpose in the log that a person named as the command.
func recordedAs(purpose string) string {
	for recorded, command := range commandOf {
		if command == purpose {
			return string(recorded)
		}
	}
	return purpose
}

func registerPurpose(cmd *cobra.Command, purpose *string) {
	cmd.Flags().StringVar(purpose, "purpose", "",
		"only ceremonies of this kind: generate, unseal, roster, appoint, change-custodians or rotate-master")
}

// ForPeople has the names that people type. Programs get those of the log.
func (v ceremonyView) ForPeople() any {
	steps := make([]map[string]any, len(v.Steps))
	for i := range steps {
		steps[i] = maps.Clone(v.Steps[i])
		if steps[i]["action"] == v.Purpose { // it began
			steps[i]["action"], steps[i]["detail"] = "start", fsm.ReadDetail(fmt.Sprint(steps[i]["detail"])).Without("purpose").String()
		}
	}
	v.Steps, v.Purpose = steps, cmp.Or(commandOf[fsm.Purpose(v.Purpose)], v.Purpose)
	return v
}

// Columns puts what may be long last.
func (ceremonyView) Columns() map[string][]string {
	return map[string][]string{
		"custodians": {"name", "committed", "revealed", "acknowledged", "signed"}, "verdicts": {"custodian", "node", "accepted", "at", "reason"}, "steps": {"at", "who", "action", "detail"},
	}
}

func newCeremonyView(c *vaultpb.Ceremony) ceremonyView {
	v := ceremonyView{
		ID: c.GetId(), Purpose: c.GetPurpose(), Phase: c.GetPhase(), Reason: c.GetReason(), Motive: c.GetMotive(), StartedBy: c.GetStartedBy(),
		StartedAt: custodian.Stamp(c.GetStartedAt()), ExpiresAt: custodian.Stamp(c.GetExpiresAt()), Dealer: c.GetDealer(),
		Nodes: []string{}, Custodians: []memberView{}, Check: []string{}, Verdicts: []verdictView{}, Unsealed: []string{}, Steps: []map[string]any{},
	}
	if c.GetEndedAt() != nil {
		ended := custodian.Stamp(c.GetEndedAt())
		v.EndedAt = &ended
	}
	v.Unsealed = append(v.Unsealed, c.GetUnsealed()...)
	v.Generation = c.GetDeal().GetGeneration()
	for _, check := range c.GetDeal().GetCheck() {
		v.Check = append(v.Check, hex.EncodeToString(check))
	}
	v.addRoster(custodian.CeremonyOf(c))
	for _, s := range c.GetVerdicts() {
		v.Verdicts = append(v.Verdicts, verdictView{s.GetCustodian(), s.GetNode(), s.GetAccepted(), s.GetReason(), custodian.Stamp(s.GetAt())})
	}
	for _, s := range c.GetSteps() {
		v.Steps = append(v.Steps, map[string]any{
			"at": custodian.Stamp(s.GetAt()), "index": s.GetIndex(), "who": s.GetWho(), "action": s.GetAction(), "detail": s.GetDetail(),
		})
	}
	return v
}

// addRoster fills in who takes part; an unseal has no roster of its own.
func (v *ceremonyView) addRoster(c fsm.Ceremony) {
	if len(c.Roster.Custodians) == 0 {
		return
	}
	hash := fsm.RosterHash(c.Roster)
	v.Cluster, v.Threshold, v.Roster = c.Roster.ClusterID, c.Roster.Threshold, hex.EncodeToString(hash[:])
	for _, n := range c.Roster.Nodes {
		v.Nodes = append(v.Nodes, string(n.ID))
	}
	signed := map[fsm.CustodianName]bool{}
	for _, s := range c.Roster.Signatures {
		signed[s.Custodian] = true
	}
	if c.Appointment != nil {
		signed = map[fsm.CustodianName]bool{}
		for _, s := range c.Appointment.Signatures {
			signed[s.Custodian] = true
		}
	}
	for _, m := range c.Roster.Custodians {
		e, committed := custodian.EntryOf(c, m.Name)
		v.Custodians = append(v.Custodians, memberView{string(m.Name), committed, e.Revealed, e.Acknowledged, signed[m.Name]})
	}
}
