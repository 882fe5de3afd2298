package custody

import (
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// HostCommand is "conclave ceremony host".
func HostCommand(env *cli.Env) *cobra.Command {
	var letters inviteFlags
	var opening custodian.Opening
	cmd := &cobra.Command{
		Use:   "host NAME… --threshold K",
		Short: "Invite the first custodians, and lead them to an unsealed cluster",
		Long: "Run this as the administrator of a new cluster, after all nodes have joined. It writes NAME.invite for each custodian, " +
			"waits until they have all run \"conclave custodian join\", opens the ceremony that generates the master key, and waits for " +
			"the unseal.\n\n" +
			"It then replaces the temporary CA in your CA file with the cluster's own. It takes that CA only from a majority of the nodes " +
			"whose keys the custodians signed.\n\n" +
			"If you are interrupted, run the same command in the same folder. See: conclave help first-cluster",
		Example: `  conclave ceremony host alice bob carol --threshold 2`,
		Args:    cobra.RangeArgs(1, fsm.MaxCustodians),
		RunE: env.WithClient(func(cmd *cobra.Command, c *client.Client, names []string) error {
			if err := checkGuests(env, names, opening); err != nil {
				return err
			}
			h := custodian.Host{
				Client: c, Config: env.Config, Opening: opening, Dir: letters.dir, Addresses: letters.addresses,
				Letter: func(v ceremony.Invitation) string { return letter(v, letters.note) },
			}
			done, err := h.Run(cmd.Context(), names, progress(env))
			if err != nil {
				return err
			}
			return keepHosted(env, done)
		}),
	}
	cmd.Flags().Uint32Var(&opening.Threshold, "threshold", 0, "number of custodians needed to unseal")
	cmd.Flags().DurationVar(&opening.TTL, "ttl", 0, "how long the ceremony stays open once all have accepted (0: 1 hour; at most 24h)")
	registerException(cmd, &opening.Exception)
	letters.register(cmd)
	return cmd
}

// checkGuests finds mistakes before people are called together.
func checkGuests(env Env, names []string, opening custodian.Opening) error {
	for i, name := range names {
		if err := ceremony.CheckName(fsm.CustodianName(name)); err != nil {
			return badUsage("%v", err)
		}
		if slices.Contains(names[:i], name) {
			return badUsage("%s is named twice", name)
		}
	}
	if k := int(opening.Threshold); k < 2 || k > len(names) {
		return badUsage("--threshold is the number of custodians needed to unseal: at least 2, and at most the %d that you named", len(names))
	}
	if opening.TTL < 0 {
		return badUsage("--ttl must not be negative")
	}
	warnIfAllAreNeeded(env, opening.Threshold, len(names))
	return nil
}

// keepHosted replaces the temporary CA in the user's CA file, and says what comes next.
func keepHosted(env *cli.Env, done custodian.Hosted) error {
	_, caFile, _, _ := env.Credentials()
	if err := cli.KeepCA(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: done.CA})); err != nil {
		return err
	}
	roster := custodian.CeremonyOf(done.Ceremony).Roster
	return env.PrintText(newCeremonyView(done.Ceremony), fmt.Sprintf("\nThe cluster is unsealed. Any %d of %s can unseal it again.\n\n"+
		"You no longer trust the temporary CA. Give clients this file and these addresses:\n\n  %s\n  %s\n\n"+
		"You can delete the invitations and cards. Next:\n\n  conclave key create NAME --algorithm ecdsa-p256\n\n"+
		"To see what the cluster still needs for production:\n\n  conclave doctor --production\n",
		roster.Threshold, custodian.CustodianNames(roster), caFile, strings.Join(done.Addresses, ",")))
}
