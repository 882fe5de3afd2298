package approval

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A request to retire a folder must fit a screen of 24 lines, so its headline and its first lines replace the list of signed terms.

func retirementAct(c fsm.RetireVersions) string {
	return "destroy the old versions of the keys in " + string(c.Folder) + "/ from " + plain.Date(c.DestroyFrom.Time())
}

// leadWithRetirement says the terms of a retirement, and returns those that it does not know.
func (b *Brief) leadWithRetirement(c fsm.RetireVersions, terms []fsm.Term) []fsm.Term {
	keys := "encryption"
	if len(c.Algorithms) > 0 {
		keys = strings.Join(c.Algorithms, ", ")
	}
	b.Lead = []Fact{
		fact("covers", "versions of "+keys+" keys replaced before ", c.ReplacedBefore),
		warning("means", "nobody is asked again; data and backups that still need them are lost"),
	}
	return slices.DeleteFunc(terms, func(t fsm.Term) bool {
		return slices.Contains([]string{"folder", "replaced_before", "destroy_from", "algorithms"}, t.Name)
	})
}

// reportRetirement adds what an open request would destroy, or what an executed one has done.
func (b *Brief) reportRetirement(ctx context.Context, c vaultpb.KeysClient, id string) {
	b.Reported = b.Reported[1:] // why it needs approval: the cluster's rule is the only possible cause, and the quorum is shown anyway
	reply, err := c.GetRetirement(ctx, &vaultpb.GetRetirementRequest{ApprovalRequest: id})
	switch {
	case err != nil && b.open:
		b.Reported = append(b.Reported, warning("destroys", "the node could not say what: "+quote.Line(err.Error())))
	case err != nil: // it was never executed, or too long ago
	case reply.GetId() != 0:
		b.Reported = append(b.Reported, fact("retirement", reply.GetState()+", with "+
			plain.Count(int(reply.GetChangedVersions()), "version")+" signed off"))
	default:
		for _, f := range advice.RetirementFacts(reply.GetReport()) {
			b.Reported = append(b.Reported, Fact{Name: f.Name, Value: f.Value, Warns: f.Warns})
		}
	}
}
