package console

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// access is who may use a key.
type access struct {
	Yours   holder
	Holders []holder // empty unless the viewer oversees the key
	More    int
}

// holder is an identity or a group, with the operations for each answer.
type holder struct {
	Who                    string
	May, Sometimes, MayNot []string
	Through, Notes         []string
}

func addOnce(list *[]string, item string) {
	if item != "" && !slices.Contains(*list, item) {
		*list = append(*list, item)
	}
}

// add records one way in which the holder has an operation. The best of several ways counts, because a deny applies to all of them.
func (h *holder) add(verb string, way *vaultpb.Holder) {
	switch way.GetMay() {
	case "yes":
		addOnce(&h.May, verb)
	case "no":
		addOnce(&h.MayNot, verb)
	default:
		addOnce(&h.Sometimes, verb)
	}
	h.Sometimes = slices.DeleteFunc(h.Sometimes, func(v string) bool { return slices.Contains(h.May, v) })
	h.MayNot = slices.DeleteFunc(h.MayNot, func(v string) bool { return slices.Contains(h.May, v) || slices.Contains(h.Sometimes, v) })
	addOnce(&h.Through, way.GetThrough())
	addOnce(&h.Notes, way.GetWhy())
}

// usesOf are the actions that a key's page shows. For an issuer that is only its main one.
func usesOf(k *vaultpb.Key) []fsm.Action {
	switch ops := advice.KeyOperations(k); {
	case ops.Main == fsm.OpIssue:
		return []fsm.Action{ops.Main}
	case k.GetExportable() == "yes":
		return append(slices.Clone(ops.All), fsm.OpExport)
	default:
		return ops.All
	}
}

func (v *visit) access(k *vaultpb.Key, oversees bool) (a access, _ error) {
	holders := map[string]holder{}
	for _, action := range usesOf(k) {
		verb := plain.Action(string(action))
		yours, err := v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: string(action), Path: k.GetName()})
		switch {
		case err != nil:
			return a, err
		case !yours.GetAllowed():
			a.Yours.MayNot = append(a.Yours.MayNot, verb)
			if reasons := yours.GetReasons(); len(reasons) > 0 {
				addOnce(&a.Yours.Notes, reasons[0])
			}
		case len(yours.GetNeeds()) > 0:
			a.Yours.May = append(a.Yours.May, verb+" (with "+strings.Join(yours.GetNeeds(), " and ")+")")
		default:
			a.Yours.May = append(a.Yours.May, verb)
		}
		if !oversees {
			continue
		}
		ways, err := v.WhoCan(v.ctx(), &vaultpb.WhoCanRequest{Action: string(action), Path: k.GetName()})
		if err != nil {
			return a, err
		}
		for _, way := range ways.GetItems() {
			h := holders[way.GetWho()]
			h.Who = way.GetWho()
			h.add(verb, way)
			holders[h.Who] = h
		}
	}
	for _, name := range slices.Sorted(maps.Keys(holders))[:min(len(holders), pageSize)] {
		a.Holders = append(a.Holders, holders[name])
	}
	a.More = len(holders) - len(a.Holders)
	return a, nil
}
