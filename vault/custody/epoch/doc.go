// Package epoch is what a node and the custodians exchange when a cluster was lost and goes on as one node: a request, and an answer from each custodian. Both are
// text files, so that it takes no cluster, no network and no authority.
//
// A custodian signs the beginning (fsm.BeginEpoch) and its roster. Where a backup has to be opened he also seals his share to the node's exchange key.
//
// A Plan tells the custodians whom to appoint and which nodes to admit once the node runs. It travels with the request, and one set of
// verification words covers both.
//
// A node of the former epoch is shown the same signatures, with which it stops for good (Succession).
//
// It knows neither where a state comes from nor how a raft group begins with it. ParseRequest and ParseAnswer are total and bounded: files come from strangers.
package epoch
