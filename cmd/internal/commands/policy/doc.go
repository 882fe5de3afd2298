// Package policy has the commands apply and export, which keep a cluster's policy in a file. Package reconcile does their work.
package policy
