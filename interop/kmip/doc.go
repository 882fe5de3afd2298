// Package kmip runs KMIP clients against Conclave: PyKMIP, MongoDB's libmongocrypt, kmip-go, OpenBao's seal, and Ceph's RADOS Gateway.
package kmip
