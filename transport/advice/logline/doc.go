// Package logline describes the events of the lifecycle log for people, in the terminal and in the console.
//
// An event's actor, action and subject say who did what, but the subject is often a serial number or "cluster". Describe adds to whom
// it was done, and Search finds events by those same identities. Both read only the event itself, never the cluster's state, so they
// also work on archives. Callers must escape the texts, which include what users have written.
package logline
