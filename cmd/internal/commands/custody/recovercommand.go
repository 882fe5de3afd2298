package custody

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// recoveredView is the result of "ceremony recover".
type recoveredView struct {
	RosterVersion uint32   `json:"roster_version"`
	Nodes         []string `json:"nodes"`
}

func recoverCommand(env Env) *cobra.Command {
	var identity IdentityFlag
	var fingerprint string
	var keys []string
	cmd := &cobra.Command{
		Use:   "recover PLAN --identity FILE",
		Short: "Complete a recovery: unseal, appoint the administrator and admit the new nodes",
		Long: "PLAN is the file that \"conclave recover --guide\" or \"conclave restore --guide\" writes once the first node runs. " +
			"A threshold of custodians run this command at the same time, and leave it running until it ends.\n\n" +
			"It gives your share to the first node, and asks you to confirm the new administrator's key. When the new nodes have joined, " +
			"it asks you to confirm their keys, and gives them your share too. Have each fingerprint read to you by telephone.\n\n" +
			"It connects to the address in the plan, unless you set another. If it is interrupted, run it again.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := readRecovery(env, args[0], fingerprint)
			if err != nil {
				return err
			}
			r.Options = custodian.Options{Confirm: confirm(env), Keys: keys, Script: !interactive(cmd)}
			r.Interrupted = terminal.ErrInterrupted
			h, err := identity.Open(env)
			if err != nil {
				return err
			}
			if h == nil {
				return badUsage("--identity is needed")
			}
			defer h.Wipe()
			return holdRecovery(cmd.Context(), env, r, h)
		},
	}
	identity.Register(cmd, "the custodian's identity `file`")
	cmd.Flags().StringVar(&fingerprint, "fingerprint", "", "SHA-256 of the new administrator's key (prompts if omitted)")
	cmd.Flags().StringArrayVar(&keys, "key", nil, "`fingerprint` of a new node, as its machine shows it (repeatable) (prompts if omitted)")
	return cmd
}

func readRecovery(env Env, path, fingerprint string) (r custodian.Recovery, err error) {
	text, err := readRequest(path)
	if err != nil {
		return r, err
	}
	if _, err := epoch.ParseRequest(text); err == nil {
		return r, badUsage("%s is the request, and the plan comes later. Answer it with: conclave custodian answer", path)
	}
	if r.Plan, err = epoch.ParsePlan(text); err != nil {
		return r, badUsage("%s: %v", path, err)
	}
	if len(r.Plan.Administrator) == 0 {
		return r, nil
	}
	who, err := custodian.ReadCandidate(r.Plan.Administrator)
	if err != nil {
		return r, badUsage("%s: %v", path, err)
	}
	r.Administrator = &who
	r.Appointing, err = appointOptions(env, who, path, fingerprint)
	return r, err
}

func holdRecovery(ctx context.Context, env Env, r custodian.Recovery, h *custodian.Holder) error {
	contact := r.Plan.Contact
	conn, err := env.DialAs(ctx, string(h.Name()), h.SignerFor(contact), custodian.Follow(h))
	if err != nil {
		return err
	}
	sayf(env, "Leave this command running until it says that your part is done.")
	roster, err := r.Complete(ctx, custodianConn{conn, h}, h, progress(env))
	if err != nil {
		return err
	}
	if err := h.LearnAddresses(ctx, vaultpb.NewClusterClient(conn), contact.ClusterID); err != nil {
		sayf(env, "Warning: your identity file keeps the former nodes' addresses, so you may need --addr next time: %v", err)
	}
	view := recoveredView{roster.Version, each(roster.Nodes, func(n fsm.RosterNode) string { return string(n.ID) })}
	return env.PrintText(view, fmt.Sprintf("Unsealed: %s. Your part is done.\n", strings.Join(view.Nodes, ", ")))
}
