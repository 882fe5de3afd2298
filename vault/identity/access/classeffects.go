package access

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// maxCountedEffects bounds the memory for a request about a large class.
	maxCountedEffects = 10_000
	// maxNamedVersions keeps a warning readable.
	maxNamedVersions = 10
)

// classResults are the effects of a class that an approver must know, the most harmful first.
var classResults = []struct{ control, says string }{
	{"recipient_period", "the recipient period ends at once, and with it decryption"},
	{"auto_destroy", "the class will destroy these without further approval"},
	{releasesKept, "these are kept for a late read, and the longer data lifetime releases them, so that they can be destroyed"},
	{"data_lifetime", "the data lifetime ends at once, so that these count as finished and can be destroyed"},
	{"originator_period", "signing and encrypting end at once and permanently"},
}

// releasesKept stands for a control in classResults.
const releasesKept = "releases"

// resultOf returns the control under which classResults has an effect, or "" if the effect needs no warning.
func resultOf(e fsm.ClassEffect) string {
	switch {
	case e.Releases:
		return releasesKept
	case e.Keeps:
		return ""
	}
	return e.Control
}

// fateDates says when a version with a dated fate stops working and is destroyed, if its request is executed now.
func fateDates(f fsm.Fate, now fsm.Time) string {
	stops := "stops working on " + f.StopsAt.Time().UTC().Format(time.DateOnly)
	if f.StopsAt.Before(now) {
		stops = "has stopped working"
	} else if f.StopsAt == now {
		stops = "stops working at once"
	}
	return stops + ", and is destroyed on " + f.DestroyAt.Time().UTC().Format(time.DateOnly)
}

func bracketedDates(f fsm.Fate, now fsm.Time) string {
	if f.DestroyAt.IsZero() {
		return ""
	}
	return " (" + fateDates(f, now) + ")"
}

// signOffWarnings gives the dates that a sign-off leads to. A version whose data lifetime ended long ago stops at once.
func signOffWarnings(s *fsm.State, k *fsm.Key, c fsm.SignOff, now fsm.Time) (warnings []string) {
	unnamed := 0
	for i, f := range s.Schedule().FatesAfter(k, c, now) {
		switch {
		case f.WithFolder: // the retirement has its own approval, and this sign-off changes nothing about it
		case f.WaitsFor == fsm.WaitRelease || f.WaitsFor == fsm.WaitExpiry:
			unnamed++
		case f.DestroyAt.IsZero():
		case len(warnings) < maxNamedVersions:
			warnings = append(warnings, fmt.Sprintf("if this is executed now, version %d %s, without further approval", i+1, fateDates(f, now)))
		default:
			unnamed++
		}
	}
	if unnamed > 0 {
		warnings = append(warnings, fmt.Sprintf("class %s will destroy versions that are not named here (%d), without further approval",
			k.Class, unnamed))
	}
	return warnings
}

// classWarnings says what a change of a class, or a key's move to another one, would do at once. The node works that out
// because most approvers may not ask for the preview. It names only the request's own key, and keys that the reader may read.
func classWarnings(s *fsm.State, reader policy.Principal, command fsm.Command, now fsm.Time) (warnings []string) {
	is, was := classChange(s, command)
	if is.DataLifetime != 0 && is.DataLifetime != was.DataLifetime {
		warnings = append(warnings, "this states that no data needs a version "+days(is.DataLifetime)+
			" after its replacement or last write, so that it can then be destroyed")
	}
	if is.AutoDestroy != 0 && (is.AutoDestroy != was.AutoDestroy || is.DataLifetime != was.DataLifetime) {
		warnings = append(warnings, "a version that has been finished for "+days(is.AutoDestroy)+" is destroyed without further approval")
	}
	if len(warnings) == 0 && is.OriginatorPeriod == was.OriginatorPeriod && is.RecipientPeriod == was.RecipientPeriod {
		return nil // the check would visit every key of the class
	}
	check := is.Check(s, was, fsm.KeyOf(command), now, maxCountedEffects)
	mayName := func(name fsm.KeyName) bool {
		on := fsm.Resource{Name: name, Key: s.KeyRecord(name)}
		return name == fsm.KeyOf(command) || policy.Authorize(s, reader, fsm.ReadKey, on) == nil
	}
	for _, result := range classResults {
		var versions []string
		unnamed := 0
		for _, e := range check.Follows {
			switch {
			case resultOf(e) != result.control:
			case len(versions) < maxNamedVersions && mayName(e.Key):
				versions = append(versions, fmt.Sprintf("version %d of %s%s", e.Version, e.Key, bracketedDates(e.Fate, now)))
			default:
				unnamed++
			}
		}
		if unnamed == 1 {
			versions = append(versions, "1 version that is not named here")
		} else if unnamed > 1 {
			versions = append(versions, fmt.Sprintf("%d versions that are not named here", unnamed))
		}
		if len(versions) > 0 {
			warnings = append(warnings, result.says+": "+strings.Join(versions, ", "))
		}
	}
	if check.More {
		warnings = append(warnings, "it affects too many versions to count, so more may stop decrypting or become finished at once")
	}
	return warnings
}

// standingWarnings says what the cluster will later do by itself because of a command, without asking for approval.
func standingWarnings(s *fsm.State, command fsm.Command, now fsm.Time) []string {
	k := s.KeyRecord(fsm.KeyOf(command))
	if k == nil || k.Destroyed() {
		return nil
	}
	switch c := command.(type) {
	case fsm.SignOff:
		return signOffWarnings(s, k, c, now)
	case fsm.SetRenewal:
		chain, _ := s.Issuers().NextChain(k.Name)
		if parent := s.Issuers().ParentOf(chain); parent != "" {
			return []string{fmt.Sprintf("%s will certify new keys of this CA with its present constraints, "+
				"in the requester's name and without asking you again", parent)}
		}
	}
	return nil
}

func days(d time.Duration) string {
	if d < 48*time.Hour {
		return fmt.Sprintf("%.3g h", d.Hours())
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// classChange returns the class after and before a command, or zero values if the command changes none.
func classChange(s *fsm.State, command fsm.Command) (is, was fsm.Class) {
	switch c := command.(type) {
	case fsm.UpdateClass:
		is = c.Class
		was, _ = s.Classes().Get(is.Name)
	case fsm.SetKeyClass:
		if k := s.KeyRecord(c.Name); k != nil {
			is, _ = s.Classes().Get(c.Class)
			was, _ = s.Classes().Get(k.Class)
		}
	}
	return is, was
}
