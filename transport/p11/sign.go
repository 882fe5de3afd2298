package p11

import (
	"context"
	"crypto"
	"encoding/hex"
	"fmt"
	"hash"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxUnhashed bounds the data of a mechanism that does not hash. That is a digest, and no larger than a modulus.
const maxUnhashed = 512

// signing is a signature under way.
type signing struct {
	mechanism mechanism
	key       *version
	hash      crypto.Hash
	hasher    hash.Hash // nil: data has what the program gave
	data      []byte
	inParts   bool
}

func (a *application) signInit(_ context.Context, in *decoder, _ *encoder) error {
	handle := in.ulong()
	number, parameter := in.mechanism(1)
	o := a.object(in.ulong())
	s, err := a.session(in, handle)
	switch m, known := mechanisms[number]; {
	case err != nil:
		return err
	case s.signing != nil:
		return ckrOperationActive
	case !known:
		return ckrMechanismInvalid.because("the token has no mechanism 0x%x; it signs with RSA (PKCS #1 v1.5, PSS) and ECDSA, with SHA-256, SHA-384 or SHA-512", number)
	case o == nil || o.signs == nil:
		return ckrKeyHandleInvalid.because("the object is no private key")
	case o.signs.keyType != m.keyType:
		return ckrKeyTypeInconsistent.because("%s is no key for mechanism 0x%x", o.signs.label, number)
	default:
		hash, err := m.hashFor(parameter)
		if err != nil {
			return err
		}
		s.signing = &signing{mechanism: m, key: o.signs, hash: hash}
		if m.hash != 0 {
			s.signing.hasher = m.hash.New()
		}
		return nil
	}
}

// underWay is session for the calls that go on with a signature. As PKCS #11 says, an error in one of them ends the signature.
func (a *application) underWay(in *decoder, handle uint64) (*session, error) {
	s, err := a.session(in, handle)
	if err != nil {
		if s := a.sessions[handle]; s != nil {
			s.signing = nil
		}
		return nil, err
	}
	if s.signing == nil {
		return nil, ckrOperationNotInitialized
	}
	return s, nil
}

func (a *application) sign(ctx context.Context, in *decoder, out *encoder) error {
	handle, data, room := in.ulong(), in.array(), in.room()
	s, err := a.underWay(in, handle)
	if err != nil {
		return err
	}
	if s.signing.inParts {
		s.signing = nil
		return ckrOperationActive
	}
	return a.finish(ctx, s, data, room, out)
}

func (a *application) signUpdate(_ context.Context, in *decoder, _ *encoder) error {
	handle, data := in.ulong(), in.array()
	s, err := a.underWay(in, handle)
	if err != nil {
		return err
	}
	s.signing.inParts = true
	return s.add(data)
}

func (a *application) signFinal(ctx context.Context, in *decoder, out *encoder) error {
	handle, room := in.ulong(), in.room()
	s, err := a.underWay(in, handle)
	if err != nil {
		return err
	}
	return a.finish(ctx, s, nil, room, out)
}

// add takes a part of the message.
func (s *session) add(data []byte) error {
	switch op := s.signing; {
	case op.hasher != nil:
		op.hasher.Write(data)
	case len(op.data)+len(data) > maxUnhashed:
		s.signing = nil
		return ckrDataLenRange.because("more than %d bytes for a mechanism that does not hash; give it a digest, or choose one that hashes", maxUnhashed)
	default:
		op.data = append(op.data, data...)
	}
	return nil
}

// finish signs, with the last part of the message. A program that only asks for the size uses up neither the key's budget nor an approval.
func (a *application) finish(ctx context.Context, s *session, last []byte, room int, out *encoder) error {
	op := s.signing
	if room < op.key.size {
		out.needs(op.key.size)
		return nil
	}
	if err := s.add(last); err != nil {
		return err
	}
	s.signing = nil
	if op.hasher != nil {
		op.data = op.hasher.Sum(nil)
	}
	o, err := op.mechanism.order(op.key, op.hash, op.data)
	var signature []byte
	if err == nil {
		signature, err = a.ask(ctx, op, o)
	}
	if err != nil {
		_, err = coded(err)
		return fmt.Errorf("%s: %w", op.key.label, err)
	}
	out.array(signature)
	return nil
}

// unapproved is a program's last signature, if that was rejected or waited for in vain. After a C_Sign that fails, pkcs11-tool asks for the same in parts.
// That second try opens no request after a rejection, and does not wait again.
type unapproved struct {
	request *vaultpb.SignRequest
	err     error
	at      time.Time
}

// ask has the cluster sign.
func (a *application) ask(ctx context.Context, op *signing, o order) ([]byte, error) {
	cfg := a.token.cfg
	digest := hex.EncodeToString(o.digest)
	if cfg.DryRun {
		a.log.Info("would sign", "key", op.key.label, "digest", digest)
		return nil, ckrFunctionRejected.because("this is a dry run, so nothing is signed")
	}
	request := &vaultpb.SignRequest{Name: op.key.name, Version: op.key.number, Scheme: o.scheme, Data: o.digest, Prehashed: true}
	last, wait := a.unapproved, cfg.ApprovalWait
	a.unapproved = unapproved{}
	again := proto.Equal(last.request, request) && time.Since(last.at) < time.Minute
	if again && kind.Of(last.err) == kind.Conflict {
		return nil, last.err
	} else if again {
		wait = 0
	}
	reply, err := cfg.Client.SignApproved(ctx, request, wait, func(id string, why error) {
		a.log.Warn("a signature needs approval", "key", op.key.label, "request", id, "digest", digest, "wait", wait, "err", why)
	})
	if k := kind.Of(err); !again && (k == kind.NeedsApproval || k == kind.Conflict) {
		a.unapproved = unapproved{request, err, time.Now()}
	}
	if kind.Of(err) == kind.NeedsApproval {
		return nil, fmt.Errorf("%w; --wait-for-approval says how long the token waits", err)
	} else if kind.Of(err) == kind.Denied {
		return nil, fmt.Errorf("%w; with the token's credential, `%s` says what is missing", err,
			suggest.Command("conclave why sign %s", op.key.name))
	} else if err != nil {
		return nil, err
	}
	signature, err := op.mechanism.checked(op.key, o, reply.GetSignature())
	if err == nil {
		a.log.Info("signed", "key", op.key.label, "scheme", o.scheme, "node", reply.GetNode())
	}
	return signature, err
}
