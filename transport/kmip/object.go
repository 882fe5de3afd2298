package kmip

import (
	"cmp"
	"context"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// errNoObject is one answer for what does not exist, was destroyed, or is another tenant's.
var errNoObject = fail(ttlv.ItemNotFound, "there is no such object, or you have no access to it")

// target is the identifier that an operation names, or else the ID Placeholder.
func (b *batch) target(payload ttlv.Item) (string, error) {
	id := b.placeholder
	if named := payload.Find(ttlv.TagUniqueIdentifier); named.Present() {
		id = named.Text()
	} else if id == "" {
		return "", fail(ttlv.ItemNotFound, "the request has no Unique Identifier, and no earlier operation of its batch has found one object")
	}
	if fsm.ValidKeyName(id) != nil {
		return "", errNoObject
	}
	return id, nil
}

// describe returns the key of the object that an operation is about.
func (b *batch) describe(ctx context.Context, payload ttlv.Item) (*vaultpb.Key, error) {
	id, err := b.target(payload)
	if err != nil {
		return nil, err
	}
	reply, err := b.objects.GetObject(ctx, &vaultpb.ObjectRequest{Key: id})
	if k := kind.Of(err); k == kind.Denied || k == kind.NotFound || err == nil && stateOf(reply.GetKey()) == fsm.StateDestroyed {
		return nil, errNoObject
	}
	return reply.GetKey(), err
}

// identifierOf is the Unique Identifier by which clients know an object. An imported one has kept its own.
func identifierOf(k *vaultpb.Key) ttlv.Item {
	return identifier(cmp.Or(k.GetObject().GetIdentifier(), k.GetId()))
}

func stateOf(k *vaultpb.Key) fsm.KeyState { return fsm.StateNamed(k.GetObject().GetState()) }

// get hands the secret out in the format in which it came, unless the client asks for another (§4.11).
func (b *batch) get(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	id, err := b.target(payload)
	if err != nil {
		return nil, err
	}
	if payload.Find(ttlv.TagKeyWrappingSpecification).Present() {
		return nil, fail(ttlv.FeatureNotSupported, "key wrapping is not supported")
	}
	reply, err := b.objects.FetchObject(ctx, &vaultpb.ObjectRequest{Key: id})
	if err != nil {
		return nil, b.concealed(ctx, payload, err)
	}
	b.secrets = append(b.secrets, reply.GetSecret())
	c := reply.GetContent()
	format := cmp.Or(payload.Find(ttlv.TagKeyFormatType).Uint32(), c.GetFormat(), ttlv.FormatRaw)
	if err := checkFormat(c.GetType(), format); err != nil {
		return nil, err
	}
	object := ttlv.Structure(ttlv.TagSymmetricKey, keyBlock(c, format, reply.GetSecret()))
	if c.GetType() == ttlv.ObjectSecretData {
		object = ttlv.Structure(ttlv.TagSecretData, ttlv.Enumeration(ttlv.TagSecretDataType, c.GetSecretType()), object.Items[0])
	}
	return []ttlv.Item{objectType(c.GetType()), identifier(reply.GetId()), object}, nil
}

// checkFormat allows the formats that are only the secret's bytes.
func checkFormat(objectType, format uint32) error {
	if format == ttlv.FormatRaw || format == ttlv.FormatOpaque ||
		format == ttlv.FormatTransparentSymmetricKey && objectType == ttlv.ObjectSymmetricKey {
		return nil
	}
	return fail(ttlv.KeyFormatTypeNotSupported, "Key Format Type %d is not supported: use Raw or Opaque", format)
}

// keyBlock has no attributes in its Key Value, on which some clients fail.
func keyBlock(c *vaultpb.ObjectContent, format uint32, secret []byte) ttlv.Item {
	material := ttlv.Bytes(ttlv.TagKeyMaterial, secret)
	if format == ttlv.FormatTransparentSymmetricKey {
		material = ttlv.Structure(ttlv.TagKeyMaterial, ttlv.Bytes(ttlv.TagKey, secret))
	}
	return ttlv.Structure(ttlv.TagKeyBlock, ttlv.Enumeration(ttlv.TagKeyFormatType, format), ttlv.Structure(ttlv.TagKeyValue, material),
		unlessZero(ttlv.Enumeration(ttlv.TagCryptographicAlgorithm, c.GetAlgorithm())),
		unlessZero(ttlv.Integer(ttlv.TagCryptographicLength, c.GetBits())))
}

// unlessZero leaves out a number that is not set.
func unlessZero(number ttlv.Item) ttlv.Item {
	if number.Uint32() == 0 {
		return ttlv.Item{}
	}
	return number
}

func (b *batch) activate(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	return b.update(ctx, payload, func(u *vaultpb.UpdateObjectRequest) (ttlv.Item, error) {
		u.Activate = true
		return ttlv.Item{}, nil
	})
}

// revocationCodes has the catalog's word for each Revocation Reason Code, from 1.
var revocationCodes = []string{
	"unspecified", "key-compromise", "ca-compromise", "affiliation-changed", "superseded", "cessation-of-operation", "privilege-withdrawn",
}

// revoke is the revocation of any key (§4.20). It succeeds where there is nothing left to do, so that a client can repeat it.
func (b *batch) revoke(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	k, err := b.describe(ctx, payload)
	if err != nil {
		return nil, err
	}
	why := payload.Find(ttlv.TagRevocationReason)
	code := why.Find(ttlv.TagRevocationReasonCode).Uint32()
	if code == 0 || code > uint32(len(revocationCodes)) {
		return nil, fail(ttlv.InvalidField, "the request needs a Revocation Reason Code from 1 to %d", len(revocationCodes))
	}
	reason := fsm.Revocation{Code: revocationCodes[code-1], Words: forTheLog(why.Find(ttlv.TagRevocationMessage).Text())}
	change := &vaultpb.ChangeKeyRequest{
		RequestId: newRequestID(), Name: k.GetName(), Action: vaultpb.KeyAction_KEY_ACTION_REVOKE, Reason: reason.String(),
	}
	// A date that is not in the past is left to the cluster, whose clock may be behind the client's.
	if at := payload.Find(ttlv.TagCompromiseOccurrenceDate).Time(); reason.Compromises() && at.Unix() > 0 && time.Since(at) > time.Second {
		change.OccurredAt = timestamppb.New(at)
	}
	if is := fsm.StateNamed(k.GetState()); is != fsm.StateCompromised && (is != fsm.StateDeactivated || reason.Compromises()) {
		_, err = b.keys.ChangeKey(ctx, change)
	}
	return []ttlv.Item{identifierOf(k)}, err
}

// forTheLog makes a reason of any text: a revocation must not fail because of its message.
func forTheLog(message string) string {
	const room = fsm.MaxReason - 32 // beside the code
	message = strings.Join(strings.FieldsFunc(message, unicode.IsControl), " ")
	return strings.ToValidUTF8(message[:min(len(message), room)], "")
}

func (b *batch) destroy(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	k, err := b.describe(ctx, payload)
	if err == nil {
		_, err = b.objects.DestroyObject(ctx, &vaultpb.ChangeObjectRequest{RequestId: newRequestID(), Key: k.GetId()})
	}
	return []ttlv.Item{identifierOf(k)}, err
}
