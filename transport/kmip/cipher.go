package kmip

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// tagFieldSince is the minor version that gave GCM's tag a field. Before it, the tag is the end of the data.
	tagFieldSince = 4
	usualTag      = 16
)

// encrypt is §4.29. The answer has the IV only if the node generated it.
func (b *batch) encrypt(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	r, parameters, err := b.cipherRequest(ctx, payload)
	if err != nil {
		return nil, err
	}
	if parameters.Find(ttlv.TagRandomIV).Bool() && len(r.GetIv()) > 0 {
		return nil, fail(ttlv.InvalidField, "the request has an IV, and also asks for a Random IV")
	}
	reply, err := b.objects.EncryptObject(ctx, r)
	if err != nil {
		return nil, b.concealed(ctx, payload, err)
	}
	data, iv, tag := reply.GetData(), ttlv.Item{}, ttlv.Item{}
	if len(reply.GetIv()) > 0 {
		iv = ttlv.Bytes(ttlv.TagIV, reply.GetIv())
	}
	if r.GetMode() == ttlv.ModeGCM && b.minor >= tagFieldSince {
		end := len(data) - int(r.GetTagLength())
		data, tag = data[:end], ttlv.Bytes(ttlv.TagAuthenticationTag, data[end:])
	}
	return []ttlv.Item{identifier(reply.GetId()), ttlv.Bytes(ttlv.TagData, data), iv, tag}, nil
}

// decrypt is §4.30. It takes the tag from either place, in every version. The tag's length comes from the parameters and never from
// the tag, or whoever can alter a stored ciphertext could shorten it.
func (b *batch) decrypt(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	r, _, err := b.cipherRequest(ctx, payload)
	if err != nil {
		return nil, err
	}
	if tag := payload.Find(ttlv.TagAuthenticationTag).Value; len(tag) > 0 && r.GetMode() == ttlv.ModeGCM {
		r.Data = slices.Concat(r.GetData(), tag)
	} else {
		r.TagLength = cmp.Or(r.GetTagLength(), uint32(len(tag))) // which CBC refuses
	}
	reply, err := b.objects.DecryptObject(ctx, r)
	if err != nil {
		return nil, b.concealed(ctx, payload, err)
	}
	b.secrets = append(b.secrets, reply.GetData())
	return []ttlv.Item{identifier(reply.GetId()), ttlv.Bytes(ttlv.TagData, reply.GetData())}, nil
}

// cipherRequest converts what both operations have. It ignores IV Length: OpenBao counts it in bytes, and the specification in bits.
func (b *batch) cipherRequest(ctx context.Context, payload ttlv.Item) (*vaultpb.ObjectCipherRequest, ttlv.Item, error) {
	id, err := b.target(payload)
	if err != nil {
		return nil, ttlv.Item{}, err
	}
	parameters, err := b.cipherParameters(ctx, payload)
	if err != nil {
		return nil, ttlv.Item{}, err
	}
	r := &vaultpb.ObjectCipherRequest{
		Key: id, Mode: parameters.Find(ttlv.TagBlockCipherMode).Uint32(), Data: payload.Find(ttlv.TagData).Value,
		Iv: payload.Find(ttlv.TagIV).Value, AssociatedData: payload.Find(ttlv.TagAssociatedData).Value,
	}
	if r.GetMode() == ttlv.ModeGCM {
		r.TagLength = cmp.Or(parameters.Find(ttlv.TagTagLength).Uint32(), usualTag)
	}
	inParts := payload.Find(ttlv.TagInitIndicator).Bool() != payload.Find(ttlv.TagFinalIndicator).Bool()
	switch algorithm := parameters.Find(ttlv.TagCryptographicAlgorithm).Uint32(); {
	case inParts || payload.Find(ttlv.TagCorrelationValue).Present():
		err = fail(ttlv.FeatureNotSupported, "an operation in several parts is not supported: send all the data in one request")
	case algorithm != 0 && algorithm != ttlv.AlgorithmAES:
		err = fail(ttlv.FeatureNotSupported, "Cryptographic Algorithm %d is not supported: use AES", algorithm)
	case r.GetMode() == 0:
		err = fail(ttlv.InvalidField, "neither the request nor the object has Cryptographic Parameters with a Block Cipher Mode")
	case r.GetMode() == ttlv.ModeCBC && parameters.Find(ttlv.TagPaddingMethod).Uint32() != ttlv.PaddingPKCS5:
		err = fail(ttlv.FeatureNotSupported, "CBC needs the Padding Method PKCS5")
	}
	return r, parameters, err
}

// cipherParameters are those of the request, or else the first that the object has as an attribute.
func (b *batch) cipherParameters(ctx context.Context, payload ttlv.Item) (ttlv.Item, error) {
	if given := payload.Find(ttlv.TagCryptographicParameters); given.Present() {
		return given, nil
	}
	k, err := b.describe(ctx, payload)
	for _, a := range k.GetObject().GetAttributes() {
		if a.GetName() == "Cryptographic Parameters" {
			return attributeFromPB(a).value, nil
		}
	}
	return ttlv.Item{}, err
}

// concealed returns why a use of an object was refused only to a client who can see the object.
func (b *batch) concealed(ctx context.Context, payload ttlv.Item, err error) error {
	if k := kind.Of(err); k == kind.Denied || k == kind.KeyState || k == kind.InvalidArgument || k == kind.NotFound {
		_, unseen := b.describe(ctx, payload)
		return cmp.Or(unseen, err)
	}
	return err
}
