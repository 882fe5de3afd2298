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
	{"data_lifetime", "the data lifetime ends at once, so that these count as finished and can be destroyed"},
	{"originator_period", "signing and encrypting end at once and permanently"},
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
			case e.Control != result.control:
			case len(versions) < maxNamedVersions && mayName(e.Key):
				versions = append(versions, fmt.Sprintf("version %d of %s", e.Version, e.Key))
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
func standingWarnings(s *fsm.State, command fsm.Command) []string {
	k := s.KeyRecord(fsm.KeyOf(command))
	if k == nil || k.Destroyed() {
		return nil
	}
	switch command.(type) {
	case fsm.SignOff:
		if after := s.Classes().Record(k.Class).AutoDestroy; after != 0 && k.Kind().AutoDestroy {
			return []string{"class " + k.Class + " will destroy these versions after " + days(after) + ", without further approval"}
		}
	case fsm.SetRenewal:
		chain, _ := s.Issuers().Coming(k.Name)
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
