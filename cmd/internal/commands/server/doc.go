// Package server has the commands that run on a node's machine with its configuration file: server, init, health, hsm, log-key, recover
// and restore. They parse flags and print; packages node, nodesocket, token and recovery do the work.
package server
