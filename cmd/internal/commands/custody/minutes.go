package custody

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/minutes"
)

// minutesView is the answer of both commands.
type minutesView struct {
	Ceremony fsm.CeremonyID `json:"ceremony"`
	Purpose  fsm.Purpose    `json:"purpose"`
	Outcome  fsm.Phase      `json:"outcome"`
	Cluster  string         `json:"cluster"`
	SignedBy fsm.NodeID     `json:"signed_by"`
	Vouched  bool           `json:"custodians_signed"`
	SHA256   string         `json:"sha256"`
	Files    []string       `json:"files"`
}

func newMinutesView(v minutes.Verified, files ...string) minutesView {
	return minutesView{v.Ceremony, v.Purpose, v.Outcome, v.Cluster, v.Node, v.Vouched(), v.Sum.String(), files}
}

func writePage(v minutes.Verified, path string) error {
	var page bytes.Buffer
	if err := v.Page(&page); err != nil {
		return err
	}
	return wholefile.Create(path, page.Bytes(), 0o644)
}

func notVerified(format string, args ...any) error {
	return kind.New(kind.NotVerified, fmt.Sprintf(format, args...), nil)
}

func minutesCommand(env Env) *cobra.Command {
	var f identityFlags
	var out, place string
	cmd := &cobra.Command{
		Use:   "minutes [ID]",
		Short: "Write the signed minutes of a ceremony, and a page to print",
		Long: "Write NAME.json, which a node signs, and NAME.html, which people print and sign in ink. Without ID, the command takes the " +
			"latest ceremony that dealt shares; \"conclave ceremony list\" shows the others.\n\n" +
			"Administrators, auditors and custodians (--identity) can run this command. The minutes contain no secrets. See: conclave " +
			"help minutes",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.takePart(cmd.Context(), env, func(api vaultpb.CeremoniesClient, _ []*custodian.Holder) error {
				id, err := wholeID(cmd.Context(), api, append(args, "")[0])
				if err != nil {
					return f.orAsCustodian(err, "conclave ceremony minutes")
				}
				reply, err := api.GetMinutes(cmd.Context(), &vaultpb.GetMinutesRequest{Id: id, Place: place})
				if err != nil {
					return f.orAsCustodian(fmt.Errorf("asking for the minutes: %w", err), "conclave ceremony minutes")
				}
				v, err := minutes.Verify(reply.GetMinutes())
				if err != nil {
					return notVerified("%v", err)
				}
				if out == "" {
					out = fmt.Sprintf("minutes-%x", v.Sum[:4])
				}
				file, page := out+".json", out+".html"
				if err := vacant(file, page); err != nil {
					return err
				}
				if err := wholefile.Create(file, reply.GetMinutes(), 0o644); err != nil {
					return err
				}
				if err := writePage(v, page); err != nil {
					return err
				}
				return env.PrintText(newMinutesView(v, file, page), fmt.Sprintf("These are the minutes of the %s ceremony %s "+
					"(%s). Print %s, and have it signed. Keep %s with it. Anybody can verify that file without the cluster:\n\n  %s\n",
					v.Purpose, v.Ceremony, v.Outcome, page, file, suggest.Command("conclave ceremony verify-minutes %s", file)))
			})
		},
	}
	cmd.Flags().StringVar(&out, "out", "", "base `name` of the two files, without an extension")
	cmd.Flags().StringVar(&place, "place", "", "where the ceremony was held")
	f.register(cmd)
	return cmd
}

func readMinutes(path string) (minutes.Verified, error) {
	if name, page := strings.CutSuffix(path, ".html"); page {
		return minutes.Verified{}, badUsage("%s is the page to print; the signed file is %s.json", path, name)
	}
	text, err := textfile.Read(path, minutes.MaxFile)
	if err != nil {
		return minutes.Verified{}, badUsage("%v", err)
	}
	v, err := minutes.Verify(text)
	if err != nil {
		return v, notVerified("%s: %v", path, err)
	}
	return v, nil
}

func verifyMinutesCommand(env Env) *cobra.Command {
	var identity IdentityFlag
	var words, page string
	cmd := &cobra.Command{
		Use:   "verify-minutes FILE",
		Short: "Verify signed minutes offline",
		Long: "Check that the file is unchanged, that a node of the roster has signed it, and that the custodians have signed what it " +
			"says they did.\n\nAnyone can create a cluster and produce valid minutes for it, so you must identify your cluster. Pass either " +
			"your identity file or the verification words of one of its ceremonies, which you get from the custodians or \"conclave " +
			"health\". Otherwise the command shows the words and asks you to confirm them.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := readMinutes(args[0])
			if err != nil {
				return err
			}
			h, err := identity.Open(env)
			switch {
			case err != nil:
				return err
			case h != nil:
				defer h.Wipe()
				if err := h.CheckRoot(v.Cluster, v.Chain); err != nil {
					return notVerified("%s is not from your cluster: %v", args[0], err)
				}
				if later := h.Later(v.Cluster, v.Chain); later != nil && !slices.Contains(later.Nodes, v.Node) {
					warn(env.Stderr(), "Warning: node %s has left the cluster since. Anyone who has its key can forge such minutes, with any date.",
						v.Node)
				}
			case words == "":
				err = confirm(env)(cmd.Context(), "The signatures are valid. They come from the cluster whose roster has these words:"+
					custodian.WordsOf(v.Chain[len(v.Chain)-1])+
					"\n\nDo a custodian's notes, or \"conclave health\" on one of your nodes, show the same?")
				if err != nil {
					return custodian.InScripts(err, "--roster WORDS")
				}
			}
			if words != "" && !slices.ContainsFunc(v.Chain, func(r fsm.Roster) bool { return ceremony.IsFingerprint(words, fsm.RosterHash(r)) }) {
				return notVerified("no roster in %s has these words: it is from another cluster, or older than the words", args[0])
			}
			if page != "" {
				if err := writePage(v, page); err != nil {
					return err
				}
			}
			rest := "That the ceremony took place is"
			if v.Vouched() {
				rest = "The custodians have signed the names, the threshold and the nodes. The rest is"
			}
			return env.PrintText(newMinutesView(v, args[0]), fmt.Sprintf("The minutes are good: %s ceremony %s, %s. %s attested only by node "+
				"%s, which was in roster version %d. A printed page of these minutes must show this SHA-256:\n\n  %s\n",
				v.Purpose, v.Ceremony, v.Outcome, rest, v.Node, len(v.Chain), v.Sum))
		},
	}
	cmd.Flags().StringVar(&words, "roster", "", "the `words` or the hash of one of the cluster's rosters")
	cmd.Flags().StringVar(&page, "page", "", "write the page to print into this new `file`")
	identity.Register(cmd, "a custodian's identity `file`, which identifies the cluster")
	return cmd
}
