package main

import (
	"context"
	"errors"
	"slices"
)

// errEvidence ends the faults of a campaign with -until-violation. The judgement at the end still decides.
var errEvidence = errors.New("the campaign stopped early for a violation, which the final judgement did not confirm")

// seekEvidence returns errEvidence if the campaign has shown a violation so far. It reads the usage logs of running nodes.
func (f *faults) seekEvidence(ctx context.Context) error {
	sofar := f.h.snapshot() // first, so that the logs are at least as recent
	for _, n := range f.c.nodes {
		if err := n.saveLogKey(ctx); err != nil {
			return err
		}
	}
	logs, _ := f.c.usageLogs() // the last record of a running node may be incomplete
	life, err := livesOf(ctx, f.api)
	if err == nil && sofar.violates(logs, life) {
		return errEvidence
	}
	return err
}

// snapshot copies what violates needs of a history that is still growing.
func (h *history) snapshot() *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &history{
		began: h.began, uses: slices.Clone(h.uses), restrictions: slices.Clone(h.restrictions), pauses: slices.Clone(h.pauses),
		kills: slices.Clone(h.kills), stale: slices.Clone(h.stale),
	}
}

// violates judges a snapshot, and changes it. A missing record counts only after a kill, because a running node may still write it.
func (h *history) violates(logs map[string][]record, life lives) bool {
	recorded := new(logged).index(logs, life)
	h.uses = slices.DeleteFunc(h.uses, func(u use) bool {
		return u.signed && recorded[u.node+" "+u.id] == nil && !killedAfter(h.kills, u)
	})
	r := result{h: h, logged: judgeLogs(logs, h.uses, h.kills, life, durable, h.began, h.skew())}
	return len(r.judgeHistory()) > 0
}
