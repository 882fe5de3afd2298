package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// keyCatalog adapts Keys to uses.Catalog.
type keyCatalog struct{ *Keys }

func (ks keyCatalog) Select(ctx context.Context, c policy.Principal, q uses.KeyQuery) (uses.SelectedKeys, error) {
	filter := KeyFilter{
		Prefix: q.Prefix, States: q.States, Classes: q.Classes, Algorithms: q.Algorithms, Labels: q.Labels,
		endingWithin: q.EndingWithin,
	}
	page, err := ks.List(ctx, c, filter, q.Token, q.Size)
	return uses.SelectedKeys{Keys: page.Keys, Next: page.Next, Index: page.Index}, err
}

func (keyCatalog) TokenAfter(k fsm.Key) string { return After(k) }
