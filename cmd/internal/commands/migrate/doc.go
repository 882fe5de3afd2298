// Package migrate is `conclave migrate`: it moves a cluster of release f15aee9 to a new node of this release, offline and one way.
//
// Package legacy reads the former node's data directory, and package node writes the new one. This package joins the two, so that the
// server does not depend on the former formats. The former data directory is only read. See DESIGN.md.
package migrate
