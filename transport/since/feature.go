package since

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Feature names a part of vault.proto: "Service.Method", "Message.field" or an enum value. "Message.field=value" stands for a
// value of an existing field that has become valid, or has changed its meaning.
type Feature string

// index returns the position in releases of the one that added f. A name without a row is as old as the first.
func (f Feature) index() int {
	return max(0, slices.IndexFunc(releases, func(r release) bool { return slices.Contains(r.added, f) }))
}

// Release returns the number of the release that added f, such as "0.6".
func (f Feature) Release() string { return releases[f.index()].number }

// Level returns the newest feature level of that release. Some features also work below it, on a node that has them.
func (f Feature) Level() uint32 { return releases[f.index()].level }

// KnownTo reports whether a node has f. It judges by the level that the node understands, because not every release reports its number.
// Only the number tells releases of the same level apart, and all of those report it.
func (f Feature) KnownTo(n *vaultpb.NodeStatus) bool {
	runs := func(r release) bool { return r.level == f.Level() && r.isVersion(n.GetVersion()) }
	return n.GetUnderstands() >= f.Level() && !slices.ContainsFunc(releases[:f.index()], runs)
}

// isVersion reports whether a node's version, such as "0.7-dev" or "1.0.2", belongs to the release.
func (r release) isVersion(version string) bool {
	rest, found := strings.CutPrefix(version, r.number)
	return found && (rest == "" || rest[0] == '.' || rest[0] == '-')
}

// InForce reports whether the cluster has reached a level at which no older node can be a member. It is false for a nil status.
// If the previous release has f's level too, that takes a later level, because the cluster can still be rolled back.
func (f Feature) InForce(s *vaultpb.StatusReply) bool {
	if i := f.index(); i > 0 {
		return s.GetFeatureLevel() > releases[i-1].level
	}
	return s.GetFeatureLevel() >= f.Level()
}

// Everywhere reports whether the status shows that every node has f. The status may come from another node than the answer in
// question did, so a single node's release would prove nothing.
func (f Feature) Everywhere(s *vaultpb.StatusReply) bool {
	lacks := func(n *vaultpb.NodeStatus) bool { return !f.KnownTo(n) }
	return f.InForce(s) || (len(s.GetNodes()) > 0 && !slices.ContainsFunc(s.GetNodes(), lacks))
}

// All returns the features that have a row, oldest first.
func All() (all []Feature) {
	for _, r := range releases {
		all = append(all, r.added...)
	}
	return all
}
