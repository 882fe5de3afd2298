// Package nodesocket is both ends of the unix socket in a node's data directory. Over it, the node's own user asks for its health and
// its log key, and changes the PIN of its token.
package nodesocket
