// Package upgrade tests real upgrades from the releases to this source. It has no code of its own.
//
// The released program, built from git history by package releases, forms a cluster of three processes and fills it. After every
// step the same checks run on every node. Each upgrade runs once on the embedded token and once on SoftHSM.
//
// TestRollingUpgrade starts from the newest release. The nodes are upgraded one by one under load, one is rolled back, and the feature
// level is raised if this build has a newer one. TestUpgradeThroughTheNewestRelease takes a cluster of a lower level along that route.
//
// TestStoppedUpgrade starts from each release, and all nodes stop. Below level 7, this build then serves no application until the
// level is raised. The release can take the cluster back until then.
//
// No key reaches the state "destroyed" here, because the shortest wait before a destruction is 24 hours. The replay of destructions
// is covered by the corpus in fsm.
package upgrade
