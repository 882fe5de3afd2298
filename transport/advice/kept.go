package advice

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

var keepTexts = map[fsm.FateCause]string{
	fsm.BecauseOrdered:    "someone withdrew its sign-off or confirmed that it stays",
	fsm.BecauseCancelled:  "its destruction was cancelled",
	fsm.BecauseHeld:       "its destruction was held",
	fsm.BecauseUsed:       "it was used",
	fsm.BecauseAsked:      "a caller with the right asked for it",
	fsm.BecauseRead:       "it was read after its data lifetime",
	fsm.BecauseWritten:    "it had a write after its replacement, and no rewrap since",
	fsm.BecauseUnfinished: "its destruction is held for an officer", // only a range has this cause
}

// KeepCause explains why a version is kept, or why a sign-off by range skips it.
func KeepCause(cause string) string {
	return cmp.Or(keepTexts[fsm.FateCause(cause)], quote.Line("it has the cause "+cause))
}

// Kept says since when and why a version is kept, or returns "".
func Kept(f *vaultpb.VersionFinish) string {
	if f.GetKeptFor() == "" {
		return ""
	}
	return "kept since " + plain.Date(f.GetKeptAt().AsTime()) + ", because " + KeepCause(f.GetKeptFor())
}

// UnmovedWrite says that a sign-off by range skips an old version for a late write, or returns "".
func UnmovedWrite(v *vaultpb.VersionDependants) string {
	current := slices.Contains(v.GetObstacles(), string(dependence.Current))
	if v.GetUnmovedWriteAt() == nil || current || v.GetFinish().GetFinished() {
		return ""
	}
	return "a sign-off by range skips it, because " + KeepCause(string(fsm.BecauseWritten)) +
		" (the write was on " + plain.Date(v.GetUnmovedWriteAt().AsTime()) + ")"
}

// needed returns the evidence that a version is needed, which whoever destroys it or signs it off must see.
func needed(subject string, v *vaultpb.VersionDependants) []Finding {
	if kept := Kept(v.GetFinish()); kept != "" {
		text := subject + ": " + quote.Line(kept+keeper(v.GetFate())) + "; only a sign-off that names it can finish it"
		return []Finding{{Text: text, Warns: true}}
	}
	if write := UnmovedWrite(v); write != "" {
		return []Finding{{Text: subject + ": " + write, Warns: true}}
	}
	return nil
}

func signOffByName(key string, version uint32) string {
	return suggest.Command("conclave key sign-off %s --version %d --reason WHY", key, version)
}

// UndecidedVersions says, for each version that a call has made kept, how to decide on it.
func UndecidedVersions(k *vaultpb.Key) (all []string) {
	for _, v := range k.GetVersions() {
		if !v.GetFinish().GetUndecided() {
			continue
		}
		confirm := suggest.Command("conclave key sign-off %s --withdraw --version %d", k.GetName(), v.GetVersion())
		if v.GetState() == fsm.StateDestroyScheduled.String() { // a withdrawal would leave it held, and unusable
			confirm = cancelDestroy(k.GetName(), v.GetVersion())
		}
		line := fmt.Sprintf("warning: version %d: %s; confirm that it stays (%s)", v.GetVersion(), Kept(v.GetFinish()), confirm)
		if v.GetVersion() < k.GetPrimaryVersion() { // no other version can be signed off
			line += ", or state that no data needs it (" + cmp.Or(v.GetFate().GetCommand(), signOffByName(k.GetName(), v.GetVersion())) + ")"
		}
		all = append(all, line)
	}
	return all
}

// Untrimmed names the versions below a given one that a trim leaves to a person, because they are kept or held.
func Untrimmed(k *vaultpb.Key, below uint32) (all []string) {
	for _, v := range k.GetVersions() {
		why := Kept(v.GetFinish())
		if v.GetDestructionHeldFor() != "" {
			why = KeepCause(string(fsm.BecauseUnfinished))
		}
		if v.GetVersion() < below && v.GetDestroyAt() == nil && why != "" {
			all = append(all, fmt.Sprintf("version %d is not trimmed: %s; if no data needs it, an officer can run: %s", v.GetVersion(), why,
				suggest.Command("conclave key destroy %s --version %d --unneeded", k.GetName(), v.GetVersion())))
		}
	}
	return all
}

// AfterSkip returns the next step for a version that a sign-off has left out.
func AfterSkip(key string, s *vaultpb.SkippedVersion) string {
	byName := signOffByName(key, s.GetVersion())
	switch fsm.FateCause(s.GetCause()) {
	case fsm.BecauseUnfinished:
		return "an officer either keeps it (" + cancelDestroy(key, s.GetVersion()) + "), or states that no data needs it (" + byName + ")"
	case fsm.BecauseWritten:
		return "rewrap that data and sign off again; if no data needs the version, run: " + byName
	}
	return "if no data needs it, someone who may destroy the key can run: " + byName
}

func cancelDestroy(key string, version uint32) string {
	return suggest.Command("conclave key cancel-destroy %s --version %d", key, version)
}

// Skips names the versions that a sign-off has left out, with one clause for each cause.
func Skips(reply *vaultpb.SignOffReply) []string {
	var clauses []string
	for _, g := range groupVersions(reply.GetSkipped(), (*vaultpb.SkippedVersion).GetCause) {
		clauses = append(clauses, "skipped "+VersionRanges(g.versions)+" ("+KeepCause(g.shared)+")")
	}
	return clauses
}

// Destructions says when the versions of a sign-off will be destroyed, or would be after a dry run.
func Destructions(reply *vaultpb.SignOffReply, dryRun bool) []string {
	verb := " will be destroyed on "
	if dryRun {
		verb = " would be destroyed on "
	}
	date := func(d *vaultpb.AutoDestruction) string { return plain.Date(d.GetAt().AsTime()) }
	var clauses []string
	for _, g := range groupVersions(reply.GetDestructions(), date) {
		clauses = append(clauses, VersionRanges(g.versions)+verb+g.shared)
	}
	for _, g := range groupVersions(reply.GetWaiting(), (*vaultpb.AutoDestruction).GetWaitsFor) {
		clauses = append(clauses, quote.Line("the destruction of "+VersionRanges(g.versions)+" has no date yet: "+waitText(g.shared)))
	}
	return clauses
}

// KeptAmongDeleted warns that the destruction of a whole key takes its kept versions too. It returns "" if the key has none.
func KeptAmongDeleted(k *vaultpb.Key) string {
	var kept []uint32
	for _, v := range k.GetVersions() {
		if v.GetFinish().GetKeptFor() != "" {
			kept = append(kept, v.GetVersion())
		}
	}
	if len(kept) == 0 {
		return ""
	}
	return "the deletion also destroys what was kept because data may need it: " + VersionRanges(kept) +
		"; see why with " + suggest.Command("conclave key show %s", k.GetName()) +
		", and undo the deletion with " + suggest.Command("conclave key cancel-destroy %s", k.GetName())
}

type versionGroup struct {
	shared   string
	versions []uint32
}

// groupVersions keeps the order of the items.
func groupVersions[T interface{ GetVersion() uint32 }](items []T, by func(T) string) (groups []versionGroup) {
	for _, item := range items {
		shared := by(item)
		i := slices.IndexFunc(groups, func(g versionGroup) bool { return g.shared == shared })
		if i < 0 {
			i = len(groups)
			groups = append(groups, versionGroup{shared: shared})
		}
		groups[i].versions = append(groups[i].versions, item.GetVersion())
	}
	return groups
}
