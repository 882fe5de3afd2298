package api

import (
	"maps"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestEachRPCHasOneRow(t *testing.T) {
	left := maps.Clone(methods)
	services := (*vaultpb.SignRequest)(nil).ProtoReflect().Descriptor().ParentFile().Services()
	for i := range services.Len() {
		service := services.Get(i)
		for j := range service.Methods().Len() {
			name := "/" + string(service.FullName()) + "/" + string(service.Methods().Get(j).Name())
			m, ok := left[name]
			if !ok || m.Cost == pipeline.KeyUse && m.Action == "" {
				t.Errorf("%s has no row, or uses a key and has no action", name)
			}
			delete(left, name)
		}
	}
	if len(left) > 0 {
		t.Errorf("rows without an RPC: %v", slices.Sorted(maps.Keys(left)))
	}
}

func TestOnlyAnOCSPAnswerIsCheap(t *testing.T) {
	ocsp := costOfPublished(&vaultpb.GetPublishedRequest{File: "-/ocsp"})
	list := costOfPublished(&vaultpb.GetPublishedRequest{File: "-/revoked.krl", Query: []byte{0}})
	if ocsp != pipeline.Lookup || list != pipeline.Heavy {
		t.Errorf("OCSP costs %d, and a revocation list with a query %d", ocsp, list)
	}
}
