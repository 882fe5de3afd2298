package custody

import (
	"context"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/epoch"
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
			r.Options = Options{Confirm: confirm(env), Keys: keys, Script: !interactive(cmd)}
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

func readRecovery(env Env, path, fingerprint string) (r Recovery, err error) {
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
	who, err := ReadCandidate(r.Plan.Administrator)
	if err != nil {
		return r, badUsage("%s: %v", path, err)
	}
	r.Administrator = &who
	r.Appointing, err = appointOptions(env, who, path, fingerprint)
	return r, err
}

func holdRecovery(ctx context.Context, env Env, r Recovery, h *Holder) error {
	contact := r.Plan.Contact
	conn, err := env.DialAs(ctx, string(h.Name()), directed{signer{h}, contact}, func(clusterID string) bool {
		_, pinned := h.Pinned(clusterID)
		return pinned
	})
	if err != nil {
		return err
	}
	progress(env).sayf("Leave this command running until it says that your part is done.")
	roster, err := r.Complete(ctx, custodianConn{conn, h}, h, progress(env))
	if err != nil {
		return err
	}
	if err := h.learnAddresses(ctx, vaultpb.NewClusterClient(conn), contact.ClusterID); err != nil {
		progress(env).sayf("Warning: your identity file keeps the former nodes' addresses, so you may need --addr next time: %v", err)
	}
	view := recoveredView{roster.Version, each(roster.Nodes, func(n fsm.RosterNode) string { return string(n.ID) })}
	return env.PrintText(view, fmt.Sprintf("Unsealed: %s. Your part is done.\n", list(view.Nodes)))
}

// directed is a custodian's key that connects to the node of a plan, because the identity file knows only the lost ones.
type directed struct {
	signer
	to ceremony.Contact
}

// Cluster implements cli.Invited.
func (d directed) Cluster() (addresses []string, authority []byte) {
	return d.to.Addresses, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: d.to.Authority})
}

// learnAddresses replaces the addresses that the identity file has for a cluster, if it has any.
func (h *Holder) learnAddresses(ctx context.Context, api vaultpb.ClusterClient, clusterID string) error {
	known := h.Contacts()
	at := slices.IndexFunc(known, func(c ceremony.Contact) bool { return c.ClusterID == clusterID })
	if at < 0 {
		return nil
	}
	status, err := api.Status(ctx, &vaultpb.StatusRequest{})
	if err != nil {
		return err
	}
	known[at].Addresses = each(status.GetNodes(), (*vaultpb.NodeStatus).GetAddr)
	return h.change(func(id *ceremony.Identity) error { return id.Meet(known[at]) })
}
