// Package guide leads an operator from the loss of a cluster to one that has an administrator and all its nodes again.
//
// It composes the steps of package recovery with those of the running cluster, and adds no authority: custodians sign the same things
// as without it. It stores no position. The next step follows from the files in its directory, the data directory and the node's
// report, so it can be killed at any point, and any step can be done by hand instead.
//
// What an earlier incident left in the directory is moved into a subdirectory, but only once the node has made a new request.
//
// It never starts the server, which belongs to the supervisor, and never releases a key, which needs a person's review.
package guide
