// Package kmip runs KMIP clients against Conclave: PyKMIP, MongoDB's libmongocrypt, and Ceph's RADOS Gateway.
package kmip
