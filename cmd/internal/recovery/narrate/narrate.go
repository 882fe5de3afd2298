// Package narrate writes the events and results of package recovery as text for the operator. It serves recover, restore and migrate.
package narrate

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// To returns a Progress that writes a line to w for each event.
func To(w io.Writer) recovery.Progress {
	return func(event recovery.Event) {
		switch e := event.(type) {
		case recovery.Reply:
			if e.Disowns() {
				say(w, "node %s answers, but does not know this node as a member", e.Node)
			} else if e.Err != nil {
				say(w, "node %s does not answer: %v", e.Node, e.Err)
			} else {
				say(w, "node %s answers: it follows %q, votes: %t, and has entries up to %d", e.Node, e.Leader, e.Votes, e.Last.Index)
			}
		case recovery.Extent:
			say(w, "this node: epoch %d, %d events, up to %s", e.Epoch, e.Events, plain.Stamp(e.Until))
			if e.BackupDir == "" {
				say(w, "It has no backup.directory, so it is compared with no backup here.")
			} else {
				say(w, "It is compared with the backups in %s.", e.BackupDir)
			}
			say(w, "Compare it with any backups that are elsewhere: conclave backup verify DIR\n"+
				"If one reaches further, keep this node's data directory, and restore that backup instead: conclave help quorum-lost")
		case recovery.NotCompared:
			say(w, "warning: %s was not compared, and may have later keys: %s", quote.Line(e.Path), quote.Line(e.Err.Error()))
		case recovery.LossAccepted:
			say(w, "warning: %s reaches further (%s). The request tells the custodians that later keys and changes are lost",
				quote.Line(e.Path), e.Reaches)
		case recovery.LogUnread:
			say(w, "warning: the encrypted log in %s reaches further (%s), and may show later keys. To find out before the custodians "+
				"answer, make a new request with that node's --log-key. Otherwise their answers open the log. If it shows later keys, the "+
				"restore then stops, and --lose-later-keys continues it with the same answers", quote.Line(e.Path), e.Reaches)
		case recovery.OpenedLossAccepted:
			say(w, "warning: %s shows later keys or key versions, and --lose-later-keys accepts their loss", quote.Line(e.Path))
		case recovery.RestrictionsSkipped:
			say(w, "warning: %s belongs to a later backup, so its revocations cannot be replayed on this one", quote.Line(e.Path))
		case recovery.WitnessPromoted:
			say(w, "warning: this node is a witness, and the recovery makes it an ordinary node, so this machine will get the master key. "+
				"If another survivor has as many events, recover there instead")
		case recovery.MadePIN:
			say(w, "%s", token.MadePIN(e.Config))
		case recovery.Waiting:
			say(w, "waiting %s, during which a node that was cut off may still use keys", e.For.Round(time.Second))
		case recovery.Gap:
			say(w, "%v. So all keys will be held. %s.", e.Err, e.Advice)
		case recovery.Incremented:
			say(w, "%s brings the backup forward to %s", e.Path, plain.Stamp(e.Manifest.Time))
		case recovery.Replayed:
			replayed(w, fsm.Replayed(e))
		case recovery.Raised:
			say(w, "the feature level is raised to %d, which the lost cluster had reached", e.Level)
		case recovery.LostChanges:
			lostChanges(w, e)
		case recovery.AddedAccess:
			listChanges(w, e, change, "the restored cluster has these changes, which may add access. Undo any that an intruder made")
		case recovery.AlertsLost:
			say(w, "warning: any alerts of misuse after %s, such as a touched decoy, are lost. Look for them in your monitoring system",
				plain.Stamp(e.After))
		case recovery.OnlyRestrictions:
			say(w, "warning: %s has only the restrictions that can be replayed. Other changes after %s, such as those of mounts, decoys, "+
				"address lists and second factors, are lost without being named. Add the newest increment, or a log with --log",
				e.Path, plain.Stamp(e.After))
		case recovery.ClassicalMaster:
			say(w, "the master key in this backup is not post-quantum, and a restore undoes any later rotation; rotate it afterwards: "+
				"conclave help rotate-master")
		case recovery.PartialLogKey:
			say(w, "Warning: %s opens only the records from before the master key became post-quantum, because this backup is from that "+
				"time. For the later records, repeat the rehearsal with a newer backup. That needs new answers, so ask the "+
				"custodians to stay.", e.Path)
		case recovery.NoIncrement:
			say(w, "no increment is read (%s), so any keys made after %s are left out, as are other changes that cannot be replayed",
				e.Path, plain.Stamp(e.After))
		case recovery.DigestWaived:
			say(w, "warning: %s. Check what you rely on: conclave help void-backup", epoch.WaiverWarning)
		case recovery.KeysMissing:
			keysMissing(w, e)
		case recovery.Outdated:
			say(w, "warning: %s belongs to an earlier backup, and has no revocation that was made after this one", e.Path)
		case recovery.OlderLog:
			say(w, "%s ends before the backup, so it adds nothing and is skipped", quote.Line(e.Path))
		case recovery.SettingsReviewed:
			say(w, "%s", e.Review)
		case recovery.SettingsUnreadable:
			say(w, "warning: %v", e.Err)
		case recovery.SetAside:
			say(w, "%s was an earlier request, and is now %s", e.From, e.To)
		case recovery.Dropped:
			dropped(w, e)
		case recovery.Lost:
			lost(w, e)
		case recovery.Recounted:
			recounted(w, fsm.Recounted(e))
		case recovery.Unusable:
			unusable(w, e)
		case recovery.InconsistentShares:
			say(w, "CRITICAL: %s", e)
		case recovery.KeysTried:
			say(w, "%d of %d keys", e.Done, e.All)
		case recovery.DeviceKeepsKeys:
			say(w, "The device still has this machine's keys, which can decrypt the answers: clear its token, or destroy the answers.")
		}
	}
}

func dropped(w io.Writer, entries recovery.Dropped) {
	for i, e := range entries {
		switch i {
		case 0:
			say(w, "The recovery drops this entry. Do not repeat it with a build that panics on it; "+
				"if it restricted keys, leave them held:")
		case 1:
			say(w, "It also drops the later entries. Repeat their restrictions before you release the keys:")
		}
		line := strings.TrimSpace(fmt.Sprintf("%s %s", cmp.Or(e.Action, "unreadable"), e.Key))
		if e.Action != "" {
			line += fmt.Sprintf(" (%s, by %s)", e.Time, e.Actor.Name())
		}
		if e.Restricts() {
			line += ", may restrict: " + strings.Join(e.Fields, "; ")
		}
		say(w, "  entry %d: %s", e.Index, quote.Line(line)) // the state machine has not validated these texts
	}
}

// Request says what to do with the request in the file out. command takes the answers.
func Request(w io.Writer, r epoch.Request, out string, command suggest.Part) {
	var names []string
	for _, c := range r.Roster().Custodians {
		names = append(names, string(c.Name))
	}
	say(w, "\n%s", strings.TrimSpace(cli.Fit(w, r.Describe())))
	say(w, "\n%s", cli.Fit(w, fmt.Sprintf("Send %s to the custodians (%s); %d of them must answer:", out, strings.Join(names, ", "),
		r.Roster().Threshold)))
	say(w, "  %s", suggest.Command("conclave custodian answer %s --identity FILE --out FILE", filepath.Base(out)))
	say(w, "Read them these verification words by telephone:\n%s", r.Words())
	say(w, "Then: %s", suggest.Command("conclave %s --config FILE --answer FILE …", command))
}

// Next says what is to be done when an epoch has begun.
func Next(w io.Writer, begun *recovery.Begun) {
	now, r := begun.State, begun.Request
	say(w, "Epoch %d has begun on node %s. Next:", now.Cluster().Epoch, r.Node().ID)
	say(w, "  conclave server --config FILE                       # here, as usual")
	say(w, "  conclave unseal --identity FILE                     # %d custodians", r.Roster().Threshold)
	if now.AdministratorsUntil(now.Time()).IsZero() {
		say(w, "  conclave ceremony appoint --request FILE            # custodians: appoint an administrator")
	}
	if !r.Begin.Complete {
		say(w, "  conclave client-cert revoke --role user --name NAME # the administrator: repeat revocations that were lost")
	}
	if !now.ServesApplications() { // before the release, which a lower level refuses
		say(w, "  %-51s # the administrator: no application is served until then",
			suggest.Command("conclave level raise %d", fsm.ServingLevel))
	}
	if now.Cluster().Hold != nil {
		say(w, "  conclave key release                                # the administrator: release the keys that were not revoked")
	}
	if r.Begin.Newcomer != nil {
		say(w, "  rm *.answer                                         # and all copies: with this disk and PIN, they open every key")
	}
	say(w, "  conclave node token NAME                            # others join; move their old data directories aside")
	say(w, "  conclave ceremony roster --admit NAME --identity FILE   # custodians: admit the new nodes")
}

// Migrated says what is to be done after a migration.
func Migrated(w io.Writer, begun *recovery.Begun) {
	say(w, "The cluster was migrated to node %s.", begun.Request.Node().ID)
	Next(w, begun)
	say(w, "  conclave help migrate                               # from step 4: check the log, save a backup, then rotate-master")
}

func say(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) } // any: as fmt takes them
