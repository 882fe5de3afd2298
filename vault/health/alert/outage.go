package alert

import (
	"maps"
	"slices"
	"strings"
)

// Outage describes a cluster in which no node uses keys. It takes the nodes by their standing, such as "sealed".
func Outage(nodes map[string][]string) string {
	var causes []string
	for _, standing := range slices.Sorted(maps.Keys(nodes)) {
		causes = append(causes, named(standing, nodes[standing]))
	}
	return "no node that responds can use keys (" + strings.Join(causes, "; ") + ")"
}

// WithOutage corrects the alerts that nodes have raised with what their status says at this moment. outage is empty if a node serves.
// An outage that is not lasting may be an election, so it is listed only if a node has raised it.
func WithOutage(all []Alert, outage string, lasting bool) []Alert {
	switch at := index(all, NoNodeServes); {
	case at >= 0 && outage == "":
		return slices.Delete(all, at, at+1)
	case at >= 0:
		all[at].What = outage
	case outage != "" && lasting:
		return slices.Insert(all, 0, Alert{Name: NoNodeServes, What: outage})
	}
	return all
}
