// Package upgrade tests a real upgrade from the newest release to this source, or with CONCLAVE_RELEASES=older directly from each
// earlier one. It has no code of its own.
//
// The released program, built from git history by package releases, forms a cluster of three processes and fills it. The nodes are
// then upgraded one by one under load, one is rolled back, and the feature level is raised if this build has a newer one.
// After every step the same checks run on every node, and both command lines are used against the cluster.
// All of this runs once on the embedded token and once on SoftHSM.
//
// Another test runs every reading command and console page of this source against the nodes of the last two releases.
//
// No key reaches the state "destroyed" here, because the shortest wait before a destruction is 24 hours. The replay of destructions
// is covered by the corpus in fsm.
package upgrade
