package server

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// RestoreCommand is `conclave restore`.
func RestoreCommand(env *cli.Env) *cobra.Command {
	var settings draftFlags
	var reason, out string
	var complete, rehearse, noIncrement, withSettings, waiveDigest, loseLater bool
	var answers, logs []string
	var keys recovery.LogKeys
	var guided guideFlags
	cmd := &cobra.Command{
		Use:   "restore BACKUP --config node.yaml (--reason TEXT (--guide DIR | --out REQUEST) | --answer FILE …)",
		Short: "Restore a cluster from a backup",
		Long: `Use this command when no node is left from which you could recover the cluster (conclave recover), or when a backup has
later data than every surviving node. One new node starts from a backup, once a threshold of custodians have signed the request and
contributed their shares. Only their shares can open the backup.

Run this command on the new node's machine; the custodians take part with conclave ceremony recover. To take only a wallet's private
key from a backup, use conclave wallet recover. To bring back a KMIP object in a running cluster, use conclave kmip restore.

` + guideHelp + " " + draftHelp + `

  conclave restore nightly.backup --config n1.yaml --restore-settings --reason "a fire" --guide recovery --admin dora --add-nodes n2,n3

Without --guide, it does one step and lists the next ones:

  conclave restore nightly.backup --config n1.yaml --reason "the datacentre burnt" --out request.txt
  conclave custodian answer request.txt --identity alice.identity --out alice.answer  # each custodian, anywhere
  conclave restore nightly.backup --config n1.yaml --answer alice.answer --answer bob.answer
  conclave server --config n1.yaml

Access that was revoked after the backup must stay revoked. A scheduled backup has a companion file, ending in ".restrictions", that
records such changes. It is read automatically, so keep the two files together. Pass other sources with --log, in both steps: an
export of the lifecycle log (conclave log export), the archive's directory, or what is left of a node's data directory. A log that
ends before the backup is skipped.

Keys and changes since a scheduled backup are in another companion file, ending in ".increment". It is read automatically too,
and the cluster is then restored as it was when that file was written. A rehearsal reads neither file, unless you pass a copy with --log.

The command makes no request if it finds a later state of the cluster, or a record of keys that the backup lacks. It looks in the
backup's folder, in backup.directory and in the sources of --log. --lose-later-keys accepts that loss, and so does --no-increment.
It recognises backups by their content, whatever their suffix. Without --log-key, an archive or a data directory can be read only
once the custodians have answered. If it shows such keys, the command stops then, and restores nothing. To accept that loss, repeat
it with --lose-later-keys and the same answers.

The restrictions in these sources are replayed. If one cannot be replayed, the keys that it affects are held. By default, all other
keys are also held until an administrator releases them. To avoid that, use --complete, but only if you know that the sources
contain every revocation. If a log export or a data directory shows that a wallet signed transfers after the backup, they count
against the wallet's limits.

The restore names the keys that are lost, and those that need a release even with --complete: wallets, and keys with a usage limit.
It also lists the changes that are lost, and the access that the increment adds. It raises the feature level if the lost cluster had.

Once the backup is open, the command lists how this node's settings differ from the lost node's. --restore-settings adds the seal
mode, DNS names, KMIP and Tang ports and limits to the settings file, unless the file sets them. Directories, commands, devices and
receivers are only listed.

With --rehearse, nothing is restored. Run the same steps on a machine that is not a node, to check that the custodians can open the
backup and that every key in it can be unwrapped. No key is used, the cluster keeps running, and its data on this machine is wiped
at the end. The exit code is 9 if a key cannot be unwrapped.

--waive-digest is the last resort for a backup that is refused because its records do not have their digest. Any record in it may
be wrong, so prefer another node's backup. The custodians are told before they answer. See: conclave help void-backup`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := guided.guide(cmd, &settings, reason, complete)
			if err != nil {
				return err
			}
			cfg, err := restoreSettings(cmd, &settings, g != nil)
			if err != nil {
				return err
			}
			if rehearse && reason == "" {
				reason = "a rehearsal"
			}
			if g == nil && len(answers) == 0 && (reason == "" || out == "") {
				return errNothingToDo
			}
			open := func(tell recovery.Progress) (*recovery.Restoration, error) {
				if !rehearse { // while a cluster runs, the file changes between the two steps
					if logs, err = recovery.WithRestrictions(args[0], logs); err != nil {
						return nil, err
					}
				}
				if !rehearse && !noIncrement {
					if logs, err = recovery.WithIncrement(args[0], logs); err != nil {
						return nil, err
					}
				}
				logKeys, err := keys.Load(rehearse && len(answers) > 0)
				if err != nil {
					return nil, err
				}
				r, err := recovery.Open(cfg, args[0], logs, tell, logKeys...)
				if errors.Is(err, backup.ErrBackup) {
					return nil, kind.New(kind.NotVerified, err.Error(), nil)
				}
				if err != nil {
					return nil, err
				}
				if withSettings {
					r.SettingsFile = settings.path()
				}
				r.WaiveDigest, r.LoseLater = waiveDigest, loseLater || noIncrement
				return r, nil
			}
			if g != nil {
				if err = g.Restore(cmd.Context(), cfg, open); err != nil && !g.Requested() {
					return settings.discard(err)
				}
				return err
			}
			stderr := cmd.ErrOrStderr()
			r, err := open(narrate.To(stderr))
			if err != nil {
				return err
			}
			r.LogKeys = keys
			switch {
			case len(answers) == 0:
				next := suggest.Args("restore BACKUP")
				if rehearse {
					next = next.With("--rehearse")
				}
				if cmd.Flags().Changed("log") { // the answers cover these files
					next = next.With("--log FILE …")
				}
				var request epoch.Request
				if request, err = r.Request(cmd.Context(), reason, complete, rehearse, out); err == nil {
					narrate.Request(stderr, request, out, next)
				}
			case rehearse:
				var done recovery.Rehearsed
				if done, err = r.Rehearse(cmd.Context(), answers); err == nil {
					err = errors.Join(env.Print(done), done.Err())
				}
				if err == nil {
					narrate.Rehearsed(stderr, done)
				}
			default:
				var begun *recovery.Begun
				if begun, err = r.Restore(cmd.Context(), answers); err == nil {
					narrate.Next(stderr, begun)
				}
			}
			return errors.Join(err, r.Close())
		},
	}
	settings.register(cmd)
	cmd.Flags().StringVar(&reason, "reason", "", "what has happened, for the custodians and the log")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the request to the custodians")
	cmd.Flags().BoolVar(&complete, "complete", false,
		"declare that the backup and --log contain every revocation; hold only keys whose restrictions cannot be replayed")
	cmd.Flags().BoolVar(&rehearse, "rehearse", false, "only check that every key in the backup can be unwrapped, without restoring")
	cmd.Flags().BoolVar(&noIncrement, "no-increment", false, "restore the backup as it was saved, without the keys made after it")
	cmd.Flags().BoolVar(&loseLater, "lose-later-keys", false, loseLaterUsage)
	cmd.Flags().BoolVar(&waiveDigest, "waive-digest", false, "accept a backup whose records do not have the digest in its manifest")
	listflag.LinesVar(cmd.Flags(), &logs, "log",
		"`file` with the revocations made after the backup, an archive, a node's backup directory, "+
			"or a copy of a lost node's data directory (repeatable)")
	listflag.LinesVar(cmd.Flags(), &answers, "answer", "`file` with a custodian's answer (repeatable)")
	listflag.LinesVar(cmd.Flags(), &keys.Files, "log-key",
		"`file` with the log key of a data directory in --log; without it the custodians' answers open that log (repeatable)")
	cmd.Flags().StringVar(&keys.Of, "log-key-of", "",
		"with --rehearse and --answer: the data directory, or the \"usage\" or \"log\" `folder`, of a node whose HSM token is lost; "+
			"only its file "+logkey.DepositFile+" is read")
	cmd.Flags().StringVar(&keys.Out, "log-key-out", "", "new `file` for the log key of that node")
	cmd.MarkFlagsRequiredTogether("log-key-of", "log-key-out")
	cmd.Flags().BoolVar(&withSettings, "restore-settings", false, "add the lost node's settings from the backup to the settings file")
	cmd.MarkFlagsMutuallyExclusive("restore-settings", "rehearse")
	guided.register(cmd)
	cmd.MarkFlagsMutuallyExclusive("guide", "rehearse")
	return cmd
}
