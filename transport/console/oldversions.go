package console

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// oldKeysPage is in keys, of which most may have no old version.
const oldKeysPage = 500

// findOld lists the versions that were replaced and are not yet scheduled for destruction. A page ends with a key's last one.
func (v *visit) findOld(view *keysView) error {
	keys := view.request()
	q := &vaultpb.ListDependantsRequest{
		Old: true, Prefix: keys.GetPrefix(), Classes: keys.GetClasses(), Labels: keys.GetLabels(), PageSize: oldKeysPage,
	}
	for begun := time.Now(); ; {
		q.PageToken = view.Next
		page, err := v.ListDependants(v.ctx(), q)
		for _, d := range page.GetItems() {
			lacks := func(part string) bool { return !strings.Contains(strings.ToLower(d.GetKey()), strings.ToLower(part)) }
			if slices.ContainsFunc(keys.GetContains(), lacks) {
				continue
			}
			if n := len(view.Versions); n >= pageSize && view.Versions[n-1].GetKey() != d.GetKey() {
				view.Next = afterKey(view.Versions[n-1].GetKey())
				return nil
			}
			view.Versions = append(view.Versions, d)
		}
		if view.Next = page.GetNextPageToken(); view.Next == "" || len(view.Versions) >= pageSize || time.Since(begun) > searchTime {
			return err
		}
	}
}

// Gaps says what the record of the listed versions' uses does not cover.
func (k keysView) Gaps() []advice.Finding { return advice.Dependants{Items: k.Versions}.Gaps() }

// Step is the next one for a listed version. Its form says whether the viewer may take it, which would be a call for each row here.
func (keysView) Step(d *vaultpb.VersionDependants) *step {
	if steps := nextSteps[d.GetState()]; len(steps) > 0 {
		return &step{changeNamed(steps[len(steps)-1]), d.GetKey(), d.GetVersion()}
	}
	return nil
}
