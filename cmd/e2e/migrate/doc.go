// Package migrate tests conclave migrate against the real release f15aee9, which it builds from git history.
package migrate
