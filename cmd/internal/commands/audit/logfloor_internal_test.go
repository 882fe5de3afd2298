package audit

import (
	"errors"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestOneNodeDoesNotShortenAVerification: n2 says that the floor is at the log's end. n1 knows of none, so its records are read.
func TestOneNodeDoesNotShortenAVerification(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		var tree fsm.Frontier
		var page []*vaultpb.Record
		for leaf := range uint64(10) {
			data := []byte{byte(leaf)}
			hash := tlog.RecordHash(data)
			tree.Append(data)
			page = append(page, &vaultpb.Record{Leaf: leaf, Data: data, Hash: hash[:]})
		}
		if damaged {
			page[3].Data = []byte("changed")
		}
		root, floor := tree.Root(), &vaultpb.LogFloor{Leaf: 10}
		for _, h := range tree.Hashes() {
			floor.Frontier = append(floor.Frontier, h[:])
		}
		v := &verification{copies: []*logCopy{
			{head: &vaultpb.TreeHead{Node: "n1", Size: 10, Root: root[:]}, page: page},
			{head: &vaultpb.TreeHead{Node: "n2", Size: 10, Root: root[:], Floor: floor}},
		}}
		if err := errors.Join(v.begin(), v.run(t.Context())); (err != nil) != damaged {
			t.Errorf("damaged %t: %v", damaged, err)
		}
	}
}
