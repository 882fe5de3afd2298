// Package nodesocket is both ends of the unix socket in a node's data directory. Over it, the node's own user asks for its health, its
// log key and the progress of a recovery, and changes the PIN of its token.
package nodesocket
