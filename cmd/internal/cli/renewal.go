package cli

import (
	"cmp"
	"fmt"
)

// standingOrder puts a CA's order into words. Its obstacle is among the CA's warnings.
func standingOrder(v any) any { // any: the type of a member of an Object
	order, ok := v.(Object)
	if !ok {
		return v
	}
	parent, _ := order.Get("parent").(string)
	says := Phrase{"for", order.Get("life"), "under", cmp.Or(parent, "an external CA"), fmt.Sprintf("as %v;", order.Get("owner"))}
	switch successor := fmt.Sprint(order.Get("successor")); {
	case order.Get("next_at") != nil:
		return append(says, "next", order.Get("next_at"))
	case successor != "0":
		return append(says, "version", successor, "waits to take over")
	}
	return append(says, "the key ends first")
}
