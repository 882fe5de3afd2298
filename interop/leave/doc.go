// Package leave proves that a user can leave: other software reads what a cluster returned, with only a backup and the custodians' papers.
package leave
