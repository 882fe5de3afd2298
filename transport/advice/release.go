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
	var releases []string // in the order of the nodes
	running := map[string][]string{}
	for _, n := range nodes {
		release := Release(n.GetVersion())
		if release == "" {
			continue
		}
		if running[release] == nil {
			releases = append(releases, release)
		}
		running[release] = append(running[release], n.GetId())
	}
	for i, release := range releases {
		if len(running[release]) < len(nodes) {
			releases[i] = fmt.Sprintf("%s (%s)", release, strings.Join(running[release], ", "))
		}
	}
	return strings.Join(releases, ", ")
}
