package aws

import (
	"cmp"
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type signRequest struct {
	unhonoured
	KeyID            string `json:"KeyId"`
	Message          message
	MessageType      string
	SigningAlgorithm string
}

type signReply struct {
	KeyID            string `json:"KeyId"`
	SigningAlgorithm string
	Signature        []byte `json:",omitempty"`
	SignatureValid   bool   `json:",omitempty"`
}

// withSigner checks a request, and calls do with its key and the same request for the API.
func (s *kms) withSigner(ctx context.Context, q *signRequest, action fsm.Action, do func(*key, *vaultpb.SignRequest) error) error {
	if err := sized("Message", q.Message, maxPlaintext); err != nil {
		return err
	}
	switch q.MessageType {
	case "", "RAW", "DIGEST":
	case "EXTERNAL_MU":
		return raise(unsupported, "MessageType EXTERNAL_MU is not supported; send the message as RAW")
	default:
		return raise(validationError, "MessageType must be RAW or DIGEST")
	}
	return s.with(ctx, q.KeyID, action, nil, func(k *key) error {
		if err := k.offers("SigningAlgorithm", q.SigningAlgorithm, spec.signing); err != nil {
			return err
		}
		scheme := string(schemes[q.SigningAlgorithm])
		return do(k, &vaultpb.SignRequest{Name: k.name, Data: q.Message, Prehashed: q.MessageType == "DIGEST", Scheme: scheme})
	})
}

func (s *kms) sign(ctx context.Context, q *signRequest) (reply signReply, err error) {
	err = s.withSigner(ctx, q, fsm.OpSign, func(k *key, asked *vaultpb.SignRequest) error {
		done, err := s.crypto.Sign(ctx, asked)
		reply = signReply{KeyID: keyARN(k.id), SigningAlgorithm: q.SigningAlgorithm, Signature: done.GetSignature()}
		return err
	})
	return reply, err
}

type verifyRequest struct {
	signRequest
	Message   []byte // hides the embedded field, so that trailing bits are accepted
	Signature []byte
}

func (s *kms) verify(ctx context.Context, q *verifyRequest) (reply signReply, err error) {
	if err := sized("Signature", q.Signature, maxCiphertext); err != nil {
		return reply, err
	}
	q.signRequest.Message = q.Message
	err = s.withSigner(ctx, &q.signRequest, fsm.OpVerify, func(k *key, asked *vaultpb.SignRequest) error {
		done, err := s.crypto.Verify(ctx, &vaultpb.VerifyRequest{
			Name: k.name, Data: asked.GetData(), Prehashed: asked.GetPrehashed(), Scheme: asked.GetScheme(), Signature: q.Signature,
		})
		reply = signReply{KeyID: keyARN(k.id), SigningAlgorithm: q.SigningAlgorithm, SignatureValid: true}
		return cmp.Or(err, verdict(done, "KMSInvalidSignatureException"))
	})
	return reply, err
}

// verdict is nil only for a plain yes. Amazon's replies have no place for a warning, such as that the key is compromised.
func verdict(done *vaultpb.VerifyReply, invalid string) error {
	switch {
	case !done.GetValid():
		return raise(invalid, "it does not verify")
	case done.GetWarning() != "":
		return kind.New(kind.KeyState, done.GetWarning(), nil)
	}
	return nil
}

type macRequest struct {
	unhonoured
	KeyID        string `json:"KeyId"`
	Message      message
	MacAlgorithm string
}

type macReply struct {
	KeyID        string `json:"KeyId"`
	MacAlgorithm string
	Mac          []byte `json:",omitempty"`
	MacValid     bool   `json:",omitempty"`
}

func (s *kms) withMAC(ctx context.Context, q *macRequest, action fsm.Action, do func(*key) error) error {
	if err := sized("Message", q.Message, maxPlaintext); err != nil {
		return err
	}
	return s.with(ctx, q.KeyID, action, nil, func(k *key) error {
		if err := k.offers("MacAlgorithm", q.MacAlgorithm, spec.mac); err != nil {
			return err
		}
		return do(k)
	})
}

func (s *kms) generateMAC(ctx context.Context, q *macRequest) (reply macReply, err error) {
	err = s.withMAC(ctx, q, fsm.OpMAC, func(k *key) error {
		done, err := s.crypto.Mac(ctx, &vaultpb.MacRequest{Name: k.name, Data: q.Message})
		reply = macReply{KeyID: keyARN(k.id), MacAlgorithm: q.MacAlgorithm, Mac: done.GetMac()}
		return err
	})
	return reply, err
}

type verifyMACRequest struct {
	macRequest
	Message []byte // as in verifyRequest
	Mac     []byte
}

func (s *kms) verifyMAC(ctx context.Context, q *verifyMACRequest) (reply macReply, err error) {
	if err := sized("Mac", q.Mac, maxCiphertext); err != nil {
		return reply, err
	}
	q.macRequest.Message = q.Message
	err = s.withMAC(ctx, &q.macRequest, fsm.OpVerifyMAC, func(k *key) error {
		done, err := s.crypto.VerifyMac(ctx, &vaultpb.VerifyMacRequest{Name: k.name, Data: q.Message, Mac: q.Mac})
		reply = macReply{KeyID: keyARN(k.id), MacAlgorithm: q.MacAlgorithm, MacValid: true}
		return cmp.Or(err, verdict(done, "KMSInvalidMacException"))
	})
	return reply, err
}
