package boltcheck

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

const samplePageBytes, sampleKeys = 4096, 200

var sampleLayout = Layout{PageBytes: samplePageBytes, FreeList: true}

// sample has the bucket "big" with a branch and leaves of several pages, and the inline bucket "empty".
func sample(t *testing.T) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: samplePageBytes, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		big, err := tx.CreateBucket([]byte("big"))
		for i := 0; i < sampleKeys && err == nil; i++ {
			err = big.Put(fmt.Appendf(nil, "%03d", i), make([]byte, 20*i))
		}
		if err == nil {
			_, err = tx.CreateBucket([]byte("empty"))
		}
		return err
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestEachKindOfDamageIsNamed(t *testing.T) {
	good := sample(t)
	file := bytes.Clone(good)
	pageAt := func(id []byte) []byte { return file[native.Uint64(id)*samplePageBytes:] }
	root := pageAt(file[metaRoot:])
	free := pageAt(file[metaFreeList:])
	big, _ := parseElement(root[headerBytes:], false)
	branch := pageAt(big.value)
	child := branch[headerBytes+8:][:8]
	leaf := pageAt(child)
	first, _ := parseElement(leaf[headerBytes:], false)
	separator, _ := parseElement(branch[headerBytes+elementBytes:], true)

	for name, c := range map[string]struct {
		damage func()
		want   string
	}{
		"no meta page":        {func() { clear(file[:metaPages*samplePageBytes]) }, "neither of its"},
		"cycle":               {func() { copy(child, branch) }, "referenced twice"},
		"child beyond end":    {func() { native.PutUint64(child, 1<<40) }, "is out of bounds"},
		"misplaced page":      {func() { leaf[0]++ }, "wrong id"},
		"huge page":           {func() { native.PutUint32(leaf[headerRun:], 1<<31) }, "too long"},
		"overlapping pages":   {func() { native.PutUint32(leaf[headerRun:], 1) }, "referenced twice"},
		"empty branch":        {func() { native.PutUint16(branch[headerCount:], 0) }, "neither branch nor leaf"},
		"long value":          {func() { native.PutUint32(leaf[headerBytes+12:], 1<<31) }, "element that is out of bounds"},
		"repeated key":        {func() { copy(first.key, "001") }, "out of order"},
		"key below its range": {func() { separator.key[2]++ }, "out of order"},
		"key above its range": {func() { copy(separator.key, "001") }, "out of order"},
		"value in the root":   {func() { native.PutUint32(root[headerBytes:], 0) }, "not a bucket"},
		"nested bucket":       {func() { native.PutUint32(leaf[headerBytes:], bucketFlag) }, "not a value"},
		"bucket without page": {func() { clear(big.value) }, "truncated bucket"},
		"long free list":      {func() { native.PutUint16(free[headerCount:], 1000) }, "not a free list"},
		"free page in use":    {func() { copy(free[headerBytes:], child) }, "referenced twice"},
	} {
		copy(file, good)
		c.damage()
		_, err := Check(bytes.NewReader(file), int64(len(file)), sampleLayout)
		if got, _ := errors.AsType[Damage](err); !strings.Contains(string(got), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestTheLatestValidTransactionIsChecked(t *testing.T) {
	file := sample(t)
	want := func(wantOlder bool, wantKeys int) {
		t.Helper()
		keys := 0
		layout := sampleLayout
		layout.Key = func(_, _ []byte) error {
			keys++
			return nil
		}
		older, err := Check(bytes.NewReader(file), int64(len(file)), layout)
		if err != nil || older != wantOlder || keys != wantKeys {
			t.Errorf("older: %t, %d keys, %v; want %t and %d", older, keys, err, wantOlder, wantKeys)
		}
	}
	want(false, sampleKeys)
	file[metaChecksum]++
	want(true, 0)
}

func TestAFailedReadIsNotDamage(t *testing.T) {
	file := sample(t)
	readable := bytes.NewReader(file[:metaPages*samplePageBytes])
	if _, err := Check(readable, int64(len(file)), sampleLayout); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the reader's error", err)
	}
}
