package store_test

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/store"
)

// TestARecordOfANewerReleaseIsNoDamage, because a node discards a damaged file.
func TestARecordOfANewerReleaseIsNoDamage(t *testing.T) {
	const summed = 1 + 4 + 60 // version, epoch, wrapped key
	k := keyring(t, clustertest.NewDevice())
	sealed := ok(k.Seal(anEntry, nil))(t)
	sealed[0]++
	binary.BigEndian.PutUint32(sealed[summed:], crc32.Checksum(sealed[:summed], crc32.MakeTable(crc32.Castagnoli)))
	if _, err := k.Open(anEntry, sealed); err == nil || errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "newer release") {
		t.Error(err)
	}
}
