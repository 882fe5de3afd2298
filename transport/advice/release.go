package advice

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Release returns the release number for the version that a node reports. Since 0.4, a node reports the number itself. Earlier
// releases report Go's module version: a pseudo-version if they were built in a git checkout, and "(devel)" otherwise. The version of
// any other commit, or of a modified checkout, is returned unchanged.
func Release(version string) string {
	switch version {
	case "v0.0.0-20261128125212-f15aee960e1c":
		return "0.1"
	case "v0.0.0-20261227113424-1f413370ace6":
		return "0.2"
	case "v0.0.0-20261229233053-32b1ffaead65":
		return "0.3"
	case "(devel)":
		return "0.3 or earlier"
	}
	return version
}

// Releases says what the nodes run: "0.3" if they all report that release, and otherwise "0.3 (n1, n2), 0.4 (n3)". A node that does
// not respond is left out.
func Releases(nodes []*vaultpb.NodeStatus) string {
	return byValue(nodes, func(n *vaultpb.NodeStatus) string { return Release(n.GetVersion()) })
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
