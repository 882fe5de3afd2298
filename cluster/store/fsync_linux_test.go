package store_test

import (
	"errors"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cluster/store"
)

// failFsyncs makes the kernel answer EIO to each fsync and fdatasync of the calling goroutine.
func failFsyncs(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the thread and its filter end with the goroutine
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if err != nil || errno != 0 {
		t.Skipf("this kernel has no seccomp filters: %v, %v", err, errno)
	}
}

// A write that succeeds although every fsync fails has not waited for one.
func TestTermsVotesAndEntriesAreSynced(t *testing.T) {
	term := func(s *store.Store, n uint64) error { return s.SetUint64([]byte("CurrentTerm"), n) }
	for name, c := range map[string]struct {
		write    func(s *store.Store, n uint64) error
		onlyNote bool // raft's own state is in memory, and only the note of the term is in a file
	}{
		"term":       {write: term},
		"noted term": {write: term, onlyNote: true},
		"entry":      {write: func(s *store.Store, n uint64) error { return s.StoreLog(&raft.Log{Index: n, Term: 1}) }},
		"vote": {write: func(s *store.Store, n uint64) error {
			return errors.Join(s.SetUint64([]byte("LastVoteTerm"), n), s.Set([]byte("LastVoteCand"), []byte{byte(n)}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bolt, errBolt := store.OpenBolt(filepath.Join(t.TempDir(), "raft.db"))
			note, errNote := store.OpenAcknowledged(filepath.Join(t.TempDir(), "acknowledged"))
			if err := errors.Join(errBolt, errNote); err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = bolt.Close(), note.Close() }()
			s := store.New(bolt, bolt, store.Checksum{}, nil, store.NewFault(nil))
			if memory := raft.NewInmemStore(); c.onlyNote {
				s = store.New(memory, memory, store.Checksum{}, note, store.NewFault(nil))
			}
			if err := errors.Join(c.write(s, 1), c.write(s, 2)); err != nil { // bbolt also syncs when its file grows
				t.Fatal(err)
			}
			failFsyncs(t)
			if err := c.write(s, 3); !errors.Is(err, unix.EIO) {
				t.Errorf("the write returned %v", err)
			}
		})
	}
}
