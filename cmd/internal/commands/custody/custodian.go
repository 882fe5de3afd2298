package custody

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// CustodianCommand is "conclave custodian": a custodian's own identity. It needs no cluster.
func CustodianCommand(env Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "custodian",
		Short: "Become a custodian and manage your identity file",
		Long: "A custodian holds one share of the master key. Your identity file decrypts your share and signs on your behalf, so keep " +
			"the file and its passphrase where only you can access them. Send your public card to the person who opens the ceremony. See: " +
			"conclave help new-custodian",
	}
	env = withBatch(env, cmd)
	cmd.AddCommand(attendCommand(env))
	cmd.AddCommand(acceptCommand(env), newCommand(env), showCommand(env), passphraseCommand(env), paperCommand(env), fromPaperCommand(env), answerCommand(env))
	return cmd
}

// custodianView is a custodian as it is printed.
type custodianView struct {
	Name       string `json:"name"`
	Recipient  string `json:"recipient"`
	SigningKey []byte `json:"signing_key"`
	fsm.Declaration
	Card      string      `json:"card"`
	Identity  string      `json:"identity,omitempty"`
	Public    string      `json:"public,omitempty"`
	Encrypted bool        `json:"encrypted"`
	Clusters  []pinView   `json:"clusters"`
	Shares    []shareView `json:"shares"`
}

type pinView struct {
	Cluster string `json:"cluster"`
	Roster  string `json:"roster_sha256"` // of the genesis
	Version uint32 `json:"newest_version"`
}

type shareView struct {
	Cluster    string `json:"cluster"`
	Generation uint32 `json:"generation"`
	Ceremony   string `json:"ceremony"`
}

func viewOf(c fsm.Custodian) custodianView {
	return custodianView{
		Name: string(c.Name), Recipient: c.Recipient, SigningKey: c.SigningKey, Declaration: c.Declared, Card: ceremony.EncodePublic(c),
		Clusters: []pinView{}, Shares: []shareView{},
	}
}

func identityView(id *custodian.Holder) custodianView {
	v := viewOf(id.Public())
	for _, p := range id.Pins() {
		v.Clusters = append(v.Clusters, pinView{p.ClusterID, hex.EncodeToString(p.Roster[:]), p.Version})
	}
	for _, s := range id.Shares() {
		v.Shares = append(v.Shares, shareView{s.ClusterID, s.Generation, string(s.Ceremony)})
	}
	return v
}

func newCommand(env Env) *cobra.Command {
	var name, out string
	var declared declarationFlags
	var phrase passphraseFlags
	cmd := &cobra.Command{
		Use:   "new --name NAME --out FILE",
		Short: "Create an identity without an invitation: FILE is secret, FILE.pub is public",
		Long:  "Create an identity: FILE is secret, FILE.pub is public. On a terminal you are asked for a passphrase: " + strength.Rule + ".",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if name == "" || out == "" {
				return badUsage("--name and --out are needed")
			}
			id, err := custodian.NewHolder(name)
			if err != nil {
				return badUsage("%v", err)
			}
			defer id.Wipe()
			if err := cmp.Or(vacant(out, out+".pub"), declared.set(id)); err != nil {
				return err
			}
			view, err := writeIdentity(cmd, env, id, out, out+".pub", &phrase)
			if err != nil {
				return err
			}
			return env.Print(view)
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "the custodian's name in the roster")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the identity")
	declared.register(cmd)
	phrase.registerNew(cmd)
	return cmd
}

// vacant looks before a person types for nothing.
func vacant(paths ...string) error {
	for _, path := range paths {
		if err := wholefile.Vacant(path); errors.Is(err, fs.ErrExist) {
			return badUsage("%s exists already and is not overwritten", path)
		} else if err != nil {
			return badUsage("%v", err)
		}
	}
	return nil
}

// warn writes lines for people, without what could steer the terminal.
func warn(w io.Writer, format string, args ...any) {
	for line := range strings.SplitSeq(cli.Fit(w, fmt.Sprintf(format, args...)), "\n") {
		_, _ = fmt.Fprintln(w, quote.Printable(line)) // stderr is where an error would go
	}
}

// createIdentity writes a new identity file.
func createIdentity(cmd *cobra.Command, env Env, id *custodian.Holder, path string, phrase *passphraseFlags) error {
	if err := phrase.checkChoice(cmd); err != nil {
		return err
	}
	harden.Holder(env.Stderr())
	chosen, err := phrase.choose(cmd, env)
	defer clear(chosen)
	if err == nil {
		err = id.Save(path, chosen)
	}
	if err == nil && len(chosen) == 0 {
		warn(env.Stderr(),
			"warning: %s is not encrypted: anyone who reads it has your share. To encrypt it: %s", path,
			suggest.Command("conclave custodian passphrase %s", path))
	}
	return err
}

// writeIdentity has a passphrase chosen, and makes the file of a new identity, and that of its card unless public is empty.
func writeIdentity(cmd *cobra.Command, env Env, id *custodian.Holder, path, public string, phrase *passphraseFlags) (custodianView, error) {
	if err := createIdentity(cmd, env, id, path, phrase); err != nil {
		return custodianView{}, err
	}
	if public != "" {
		if err := wholefile.Create(public, []byte(ceremony.EncodePublic(id.Public())+"\n"), 0o644); err != nil {
			// Nobody knows the identity yet, so nothing is lost with it.
			return custodianView{}, errors.Join(err, wholefile.Remove(path))
		}
	}
	view := identityView(id)
	view.Identity, view.Public, view.Encrypted = path, public, id.Encrypted()
	return view, nil
}

func passphraseCommand(env Env) *cobra.Command {
	var present, next passphraseFlags
	cmd := &cobra.Command{
		Use:   "passphrase FILE",
		Short: "Set or change the passphrase of an identity file",
		Long: "Set or change the passphrase of an identity file: " + strength.Rule + ".\n\n" +
			"Existing copies of the file, including any that someone else has taken, will always open with the old passphrase. Replace your " +
			"own copies, and destroy the old ones.\n\n" +
			"Release 1.0.0-rc.1 and earlier did not decode a passphrase file in big-endian or damaged UTF-16. If an identity was encrypted " +
			"with such a file, pass that file with --legacy-encoding, once.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if present.legacy && !present.given() {
				return badUsage("--legacy-encoding needs --passphrase-file or --passphrase-fd")
			}
			h, err := present.openOne(env, args[0])
			if err != nil {
				return err
			}
			defer h.Wipe()
			if err := h.Writable(); err != nil {
				return err
			}
			chosen, err := next.choose(cmd, env)
			defer clear(chosen)
			if err != nil {
				return err
			}
			if len(chosen) == 0 {
				return badUsage("there is no new passphrase, and nothing was changed; in scripts: --new-passphrase-file")
			}
			if err := h.SetPassphrase(chosen); err != nil {
				return err
			}
			warn(env.Stderr(), "%s has the new passphrase. Replace your copies of the file, and destroy the old ones.", args[0])
			return nil
		},
	}
	present.register(cmd)
	cmd.Flags().BoolVar(&present.legacy, "legacy-encoding", false, "read the present passphrase's file as release 1.0.0-rc.1 did")
	next.fd, next.cmd = noDescriptor, cmd
	cmd.Flags().StringVar(&next.file, "new-passphrase-file", "", "`file` (mode 0600) with the new passphrase (prompts if omitted)")
	return cmd
}

func showCommand(env Env) *cobra.Command {
	var phrase passphraseFlags
	cmd := &cobra.Command{
		Use:   "show FILE",
		Short: "Show the public part of an identity or card, and which shares it holds",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			view, err := showFile(env, args[0], &phrase)
			if err != nil {
				return err
			}
			return env.Print(view)
		},
	}
	phrase.register(cmd)
	return cmd
}

func showFile(env Env, path string, phrase *passphraseFlags) (custodianView, error) {
	if c, err := custodian.ReadCard(path); err == nil {
		view := viewOf(c)
		view.Public = path
		return view, nil
	}
	h, err := phrase.openOne(env, path)
	if err != nil {
		return custodianView{}, err
	}
	defer h.Wipe()
	for _, doubt := range doubts(h) {
		warn(env.Stderr(), "%s", doubt)
	}
	view := identityView(h)
	view.Identity, view.Encrypted = path, h.Encrypted()
	return view, nil
}

// doubts says what keeps a copy of an identity file from opening a cluster.
func doubts(h *custodian.Holder) (all []string) {
	shares := h.Shares()
	if len(shares) == 0 {
		return []string{fmt.Sprintf("%s has no share, so it cannot unseal a cluster. If %s has taken part in a ceremony, this copy "+
			"predates it: keep a later one.", h.Path(), h.Name())}
	}
	for _, s := range shares {
		if _, finished := h.Pinned(s.ClusterID); !finished {
			all = append(all, fmt.Sprintf("When %s was written, ceremony %s had not finished. If it was aborted, its share cannot unseal the "+
				"cluster: keep a later copy.", h.Path(), s.Ceremony))
		}
	}
	return all
}
