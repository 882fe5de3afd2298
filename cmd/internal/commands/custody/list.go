package custody

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// minPrefix is how much of an id names a ceremony: less would too often meet one by a slip.
const minPrefix = 4

// wholeID completes the beginning of a ceremony's id. What is the beginning of none stays as it is, and the node says what it lacks.
func wholeID(ctx context.Context, api vaultpb.CeremoniesClient, given string) (string, error) {
	if len(given) < minPrefix || uuid.Validate(given) == nil {
		return given, nil
	}
	reply, err := api.ListCeremonies(ctx, &vaultpb.ListCeremoniesRequest{})
	found := slices.DeleteFunc(each(reply.GetCeremonies(), (*vaultpb.Ceremony).GetId), func(id string) bool { return !strings.HasPrefix(id, given) })
	switch {
	case err != nil:
		return "", fmt.Errorf("reading the ceremonies: %w", err)
	case len(found) > 1:
		return "", badUsage("several ceremonies begin with %s: %s", given, strings.Join(found, ", "))
	}
	return append(found, given)[0], nil
}

func registerChoice(cmd *cobra.Command, ceremony *string) {
	cmd.Flags().StringVar(ceremony, "ceremony", "",
		"`id` of the ceremony to sign if several are open, or new to start another (default: the one with the most signatures)")
}

// orByID is for who hears of several ceremonies.
func orByID(id string) string { return "If others are open, too, add: --ceremony " + id + "\n" }

func listCommand(env Env) *cobra.Command {
	var f identityFlags
	var purpose string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List recent ceremonies and who has signed them",
		Long: "Each custodian can have one open ceremony of each kind. \"conclave ceremony status ID\" shows the details. The status, " +
			"abort and minutes commands accept the first four characters of an id.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*custodian.Holder) error {
				reply, err := api.ListCeremonies(cmd.Context(), &vaultpb.ListCeremoniesRequest{Purpose: recordedAs(purpose)})
				if err != nil {
					return f.orAsCustodian(fmt.Errorf("reading the ceremonies: %w", err), "conclave ceremony list")
				}
				return env.Print(listView{each(reply.GetCeremonies(), newListedView)})
			})
		},
	}
	registerPurpose(cmd, &purpose)
	f.register(cmd)
	return cmd
}

// listView is the answer of "ceremony list".
type listView struct {
	Ceremonies []listedView `json:"ceremonies"`
}

// listedView is a ceremony in a list. Signed are the custodians whose signatures it has.
type listedView struct {
	ID        string   `json:"id"`
	Purpose   string   `json:"purpose"`
	Phase     string   `json:"phase"`
	Began     string   `json:"began_by"`
	StartedAt string   `json:"started_at"`
	Signed    []string `json:"signed"`
}

func newListedView(c *vaultpb.Ceremony) listedView {
	v := listedView{c.GetId(), c.GetPurpose(), c.GetPhase(), fsm.Actor(c.GetStartedBy()).Name(), custodian.Stamp(c.GetStartedAt()), []string{}}
	signatures := c.GetRoster().GetSignatures()
	if a := c.GetAppointment(); a != nil {
		signatures = a.GetSignatures()
	}
	for _, s := range signatures {
		v.Signed = append(v.Signed, s.GetCustodian())
	}
	return v
}

// ForPeople has the names that people type. Programs get those of the log.
func (v listView) ForPeople() any {
	shown := listView{slices.Clone(v.Ceremonies)}
	for i, c := range shown.Ceremonies {
		shown.Ceremonies[i].Purpose = cmp.Or(commandOf[fsm.Purpose(c.Purpose)], c.Purpose)
	}
	return shown
}

// Columns implements what tables ask of an answer.
func (listView) Columns() map[string][]string {
	return map[string][]string{"ceremonies": {"started_at", "purpose", "phase", "began_by", "id", "signed"}}
}
