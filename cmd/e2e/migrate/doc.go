// Package migrate tests conclave migrate against the real release 0.1, which it builds from git history.
package migrate
