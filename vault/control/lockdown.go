package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// maxMissed keys are named in an error for each spelling; the others are counted.
const maxMissed = 20

// StartLockdown starts a lockdown. At feature level 1 it cannot reach keys that have the name in another spelling:
// it then stays in force for the others, and the error names the keys that it missed. Lockdowns must work before the level is raised.
func (p *Plane) StartLockdown(ctx context.Context, c policy.Principal, id fsm.RequestID, start fsm.StartLockdown) (fsm.Result, error) {
	s, err := p.CurrentFor(ctx, c, fsm.ActionOf(start), p.State().Concerned(start))
	if err != nil {
		return fsm.Result{}, err
	}
	missed := s.MissedBy(start.Selector)
	r, err := p.Order(ctx, c, id, start)
	if len(missed) == 0 {
		return r, err
	}
	var lines []string
	for _, command := range slices.Sorted(maps.Keys(missed)) {
		names := missed[command]
		if more := len(names) - maxMissed; more > 0 {
			names = append(names[:maxMissed], fmt.Sprintf("and %d more", more))
		}
		lines = append(lines, fmt.Sprintf("%s (%s)", strings.Join(names, ", "), command))
	}
	if err == nil {
		err = fmt.Errorf("%w: the lockdown is in force, but incomplete", ErrInvalid)
	}
	const why = "at feature level 1 it misses keys that have the name in another spelling, and these STILL WORK"
	return r, fmt.Errorf("%w; %s: %s", err, why, strings.Join(lines, "; "))
}
