// Package ops has the commands that operate a cluster: its status, nodes and credentials, and the local agents.
package ops
