package soft

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/internal/drain"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// session is a master session: the three keys of one generation, and every working copy opened under them. Counting and draining are
// those of every backend.
type session struct {
	hsm.Redacted
	*drain.Session
	info               hsm.MasterInfo
	region             *region
	wrap, export, bind []byte // slots of the region
	spare              spareUnwrapper
}

// sealedSession stands for "no master": it refuses everything.
func sealedSession() *session { return &session{Session: drain.Sealed()} }

// openSession copies the keys of m and verifies the copies by a known answer.
func openSession(m *hsm.Master, r *region) (*session, error) {
	return erased(func() (*session, error) { return newSession(m, r) })
}

func newSession(m *hsm.Master, r *region) (*session, error) {
	want, err := m.Check()
	if err != nil {
		return nil, fmt.Errorf("%w: %v", hsm.ErrInput, err) // %v: one sentinel only
	}
	s := &session{info: hsm.MasterInfo{ClusterID: m.ClusterID, Generation: m.Generation, Check: want}, region: r}
	s.Session = drain.NewSession(s.wipe)
	for _, k := range []struct {
		slot *[]byte
		from []byte
	}{{&s.wrap, m.Wrap}, {&s.export, m.WrapExport}, {&s.bind, m.Bind}} {
		*k.slot = r.hold(k.from)
	}
	if s.checkMaster() != nil {
		s.Shut()
		return nil, fmt.Errorf("%w: the imported master key failed its known-answer test", hsm.ErrTokenDamaged)
	}
	return s, nil
}

var errDamagedMaster = fmt.Errorf("%w: the master key has changed in memory", hsm.ErrIntegrity)

// checkMaster compares the three keys with the check values that they had when they were imported.
func (s *session) checkMaster() error {
	got, err := (&hsm.Master{Wrap: s.wrap, WrapExport: s.export, Bind: s.bind}).Check()
	if err != nil || !slices.EqualFunc(got.List(), s.info.Check.List(), bytes.Equal) {
		return errDamagedMaster
	}
	return nil
}

// wipe gives the masters back; their copies are wiped by now.
func (s *session) wipe() {
	s.region.give(s.wrap)
	s.region.give(s.export)
	s.region.give(s.bind)
	s.wrap, s.export, s.bind = nil, nil, nil
}

func (s *session) kek(exportable bool) []byte {
	if exportable {
		return s.export
	}
	return s.wrap
}

// wrapKey wraps material and binds it to b. The session must not end meanwhile: the caller is counted in.
func (s *session) wrapKey(b hsm.Binding, material []byte) (hsm.WrappedKey, error) {
	blob, err := keywrap.Wrap(s.kek(b.Exportable), material)
	if err != nil {
		return hsm.WrappedKey{}, fmt.Errorf("wrapping a key: %w", err)
	}
	mac := hsm.BindingMAC(s.bind, b, blob)
	if err := s.checkMaster(); err != nil { // a damaged master would open this key, and no healthy token could
		return hsm.WrappedKey{}, err
	}
	return hsm.WrappedKey{Binding: b, Blob: blob, MAC: mac}, nil
}

// erased runs what handles secrets, so that a build which can (Erases) erases what it leaves behind: copies of keys in registers and on the
// stack at once, and on the heap when nothing refers to them any more. That reaches what wipe cannot: the schedules and private keys that
// Go's packages keep to themselves. Results are made inside too, and live as long as somebody holds them.
func erased[T any](f func() (T, error)) (result T, err error) {
	erasing(func() { result, err = f() })
	return result, err
}
