package p11

import (
	"context"
	"crypto"
	"encoding"
	"hash"
)

// digesting is a digest under way. The token offers digests because Java uses RSA-PSS only on a token that lists the hash, and then
// may use the token for that hash, too. They are computed in this process.
type digesting struct {
	mechanism uint64
	hash.Hash
	inParts bool
}

// hashOfDigest returns the hash of a digest mechanism; 0 if it is none.
func hashOfDigest(mechanism uint64) crypto.Hash {
	for hash, h := range hashes {
		if h.mechanism == mechanism {
			return hash
		}
	}
	return 0
}

func (a *application) digestInit(_ context.Context, in *decoder, _ *encoder) error {
	handle := in.ulong()
	number, parameter := in.mechanism(0)
	switch s, err := a.session(in, handle); {
	case err != nil:
		return err
	case s.digesting != nil:
		return ckrOperationActive
	case hashOfDigest(number) == 0:
		return ckrMechanismInvalid.because("the token has no digest 0x%x; it has SHA-256, SHA-384 and SHA-512", number)
	case len(parameter) != 0:
		return ckrMechanismParamInvalid.because("the mechanism takes no parameter")
	default:
		s.digesting = &digesting{mechanism: number, Hash: hashOfDigest(number).New()}
		return nil
	}
}

// digestUnderWay is underWay for a digest.
func (a *application) digestUnderWay(in *decoder, handle uint64) (*session, error) {
	s, err := a.session(in, handle)
	if err != nil {
		if s := a.sessions[handle]; s != nil {
			s.digesting = nil
		}
		return nil, err
	}
	if s.digesting == nil {
		return nil, ckrOperationNotInitialized
	}
	return s, nil
}

func (a *application) digest(_ context.Context, in *decoder, out *encoder) error {
	handle, data, room := in.ulong(), in.array(), in.room()
	s, err := a.digestUnderWay(in, handle)
	if err != nil {
		return err
	}
	if s.digesting.inParts {
		s.digesting = nil
		return ckrOperationActive
	}
	s.finishDigest(data, room, out)
	return nil
}

func (a *application) digestUpdate(_ context.Context, in *decoder, _ *encoder) error {
	handle, data := in.ulong(), in.array()
	s, err := a.digestUnderWay(in, handle)
	if err == nil {
		s.digesting.inParts = true
		s.digesting.Write(data)
	}
	return err
}

func (a *application) digestFinal(_ context.Context, in *decoder, out *encoder) error {
	handle, room := in.ulong(), in.room()
	s, err := a.digestUnderWay(in, handle)
	if err == nil {
		s.finishDigest(nil, room, out)
	}
	return err
}

// finishDigest leaves the digest under way for a program that only asks for the size.
func (s *session) finishDigest(last []byte, room int, out *encoder) {
	op := s.digesting
	if room < op.Size() {
		out.needs(op.Size())
		return
	}
	op.Write(last)
	out.array(op.Sum(nil))
	s.digesting = nil
}

// operationState saves a digest. Java's TLS copies the digest of a handshake this way.
func (a *application) operationState(_ context.Context, in *decoder, out *encoder) error {
	handle, room := in.ulong(), in.room()
	s, err := a.session(in, handle)
	switch {
	case err != nil:
		return err
	case s.signing != nil:
		return ckrStateUnsaveable
	case s.digesting == nil:
		return ckrOperationNotInitialized
	}
	var state encoder
	state.ulong(s.digesting.mechanism)
	state.raw(boolean(s.digesting.inParts)...)
	if state, err = s.digesting.Hash.(encoding.BinaryAppender).AppendBinary(state); err != nil { // crypto/sha256 and sha512 promise it
		return err
	}
	if room < len(state) {
		out.needs(len(state))
	} else {
		out.array(state)
	}
	return nil
}

func (a *application) setOperationState(_ context.Context, in *decoder, _ *encoder) error {
	handle, state := in.ulong(), decoder{rest: in.array()}
	_, _ = in.ulong(), in.ulong() // a digest needs no keys
	s, err := a.session(in, handle)
	if err != nil {
		return err
	}
	op := &digesting{mechanism: state.ulong(), inParts: state.bool()}
	if hashOfDigest(op.mechanism) == 0 {
		return ckrSavedStateInvalid
	}
	op.Hash = hashOfDigest(op.mechanism).New()
	if op.Hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(state.rest) != nil {
		return ckrSavedStateInvalid
	}
	s.digesting, s.signing = op, nil
	return nil
}
