package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// ErrLevelTooLow reports that the cluster is below fsm.ServingLevel.
var ErrLevelTooLow = errors.New("the cluster serves no application until its feature level is raised")

// CheckServingLevel returns ErrLevelTooLow unless the cluster has reached fsm.ServingLevel. The level only rises, so this node's own state
// is enough for a yes. Before a no, the node catches up, because it may have just started, or the level may just have been raised.
func (p *Plane) CheckServingLevel(ctx context.Context) error {
	if p.State().ServesApplications() {
		return nil
	}
	_, err := p.Current(ctx)
	raise := suggest.Command("conclave level raise %d", fsm.ServingLevel)
	switch s := p.State(); {
	case s.ServesApplications():
		return nil
	case !s.Initialised():
		return err
	case err != nil:
		return fmt.Errorf("%w; when node %s last heard, the cluster was at feature level %d, where it serves no application until "+
			"an administrator runs: %s", err, p.Node, s.FeatureLevel(), raise)
	default:
		return fmt.Errorf("%w; it is at level %d, and an administrator must run: %s", ErrLevelTooLow, s.FeatureLevel(), raise)
	}
}
