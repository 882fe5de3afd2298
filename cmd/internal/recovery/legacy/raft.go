package legacy

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// newestSnapshot reads the snapshot with the highest index in a data directory. Without one, it returns the empty state.
func newestSnapshot(dataDir string) (*State, error) {
	dir := filepath.Join(dataDir, "cluster", "snapshots")
	all, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var newest string
	var highest uint64
	for _, snapshot := range all {
		var term, index uint64
		_, err := fmt.Sscanf(snapshot.Name(), "%d-%d-", &term, &index)
		if err == nil && index > highest && !strings.HasSuffix(snapshot.Name(), ".tmp") { // raft's name for an unfinished one
			newest, highest = filepath.Join(dir, snapshot.Name(), "state.bin"), index
		}
	}
	if newest == "" {
		return NewState(), nil
	}
	data, err := wholefile.ReadStored(newest)
	if err != nil {
		return nil, err
	}
	s, err := ReadSnapshot(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", newest, err)
	}
	s.applied = max(s.applied, highest) // raft's own entries count too
	return s, nil
}

// commandsAfter calls each for the commands in a data directory's raft log whose index is above after. It opens the log read-only.
// store.ErrLocked: the node is running.
func commandsAfter(dataDir string, after uint64, each func(index uint64, command []byte) error) (err error) {
	path := filepath.Join(dataDir, "cluster", "raft.db")
	if _, err := store.CheckBolt(path); err != nil { // bbolt panics on a damaged file
		return err
	}
	log, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{ReadOnly: true}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	last, err := log.LastIndex()
	for index := after + 1; index <= last && err == nil; index++ {
		var stored raft.Log
		var command []byte
		if err = log.GetLog(index, &stored); err == nil {
			command, err = unframe(index, &stored)
		}
		if err != nil {
			return fmt.Errorf("%s: entry %d: %w", path, index, err)
		}
		if stored.Type == raft.LogCommand {
			err = each(index, command)
		}
	}
	return err
}

// unframe checks a stored entry, and returns what was proposed. It is stored as the version byte 1, a CRC-32C over the entry's
// identity and all that follows, the command behind its length (uvarint), and raft's extensions.
func unframe(index uint64, l *raft.Log) ([]byte, error) {
	const version, kindLog, headerSize = 1, 1, 5
	if len(l.Data) < headerSize || l.Data[0] != version {
		return nil, store.ErrDamaged
	}
	body := l.Data[headerSize:]
	identity := []byte{version, kindLog, byte(l.Type)}
	for _, n := range []uint64{index, l.Term, 0} { // the last is the length of a key, which only stable values have
		identity = binary.BigEndian.AppendUint64(identity, n)
	}
	sum := crc32.Checksum(append(identity, body...), crc32.MakeTable(crc32.Castagnoli))
	length, size := binary.Uvarint(body)
	if sum != binary.BigEndian.Uint32(l.Data[1:]) || size <= 0 || length > uint64(len(body)-size) {
		return nil, store.ErrDamaged
	}
	return body[size : size+int(length)], nil
}
