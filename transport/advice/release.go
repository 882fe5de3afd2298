package advice

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Releases says what the nodes run: "1.0" if they all report that release, and otherwise "1.0 (n1, n2), 1.1 (n3)". A node that does
// not respond is left out.
func Releases(nodes []*vaultpb.NodeStatus) string {
	return byValue(nodes, (*vaultpb.NodeStatus).GetVersion)
}

// byValue returns the value that all nodes have, or else each value with its nodes. Nodes without a value are left out.
func byValue(nodes []*vaultpb.NodeStatus, of func(*vaultpb.NodeStatus) string) string {
	var values []string // in the order of the nodes
	having := map[string][]string{}
	for _, n := range nodes {
		value := of(n)
		if value == "" {
			continue
		}
		if having[value] == nil {
			values = append(values, value)
		}
		having[value] = append(having[value], n.GetId())
	}
	for i, value := range values {
		if len(having[value]) < len(nodes) {
			values[i] = fmt.Sprintf("%s (%s)", value, strings.Join(having[value], ", "))
		}
	}
	return strings.Join(values, ", ")
}
