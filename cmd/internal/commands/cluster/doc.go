// Package cluster has the commands that show and operate the cluster: status, alerts, console, nodes, seal, feature level and clock.
package cluster
