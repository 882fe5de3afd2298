package kmip

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// applyTemplate adds the attributes inside a Template-Attribute or a Key Value to a new object.
func applyTemplate(r *vaultpb.CreateObjectRequest, template ttlv.Item) error {
	if template.Find(ttlv.TagName).Present() {
		return fail(ttlv.FeatureNotSupported, "stored templates are not supported: send the attributes themselves")
	}
	for item := range template.All(ttlv.TagAttribute) {
		var err error
		switch a := attributeOf(item); a.name {
		case attrAlgorithm:
			r.Content.Algorithm, err = a.number()
		case attrLength:
			r.Content.Bits, err = a.number()
		case attrUsageMask:
			r.Content.UsageMask, err = a.number()
		case attrActivation:
			r.ActivateAt, err = a.date()
		case attrDeactivation:
			r.DeactivateAt, err = a.date()
		case attrObjectType: // the payload has it
		default:
			r.Attributes, _, err = added(r.GetAttributes(), a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// store returns when the object is committed, and makes it the ID Placeholder.
func (b *batch) store(ctx context.Context, r *vaultpb.CreateObjectRequest) (ttlv.Item, error) {
	r.RequestId = newRequestID()
	reply, err := b.objects.CreateObject(ctx, r)
	if err != nil {
		return ttlv.Item{}, err
	}
	b.placeholder = reply.GetKey().GetId()
	return identifier(b.placeholder), nil
}

// create generates a symmetric key (§4.1).
func (b *batch) create(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	r := &vaultpb.CreateObjectRequest{Content: &vaultpb.ObjectContent{Type: payload.Find(ttlv.TagObjectType).Uint32(), Format: ttlv.FormatRaw}}
	if err := applyTemplate(r, payload.Find(ttlv.TagTemplateAttribute)); err != nil {
		return nil, err
	}
	if err := checkGenerated(r.GetContent()); err != nil {
		return nil, err
	}
	id, err := b.store(ctx, r)
	return []ttlv.Item{objectType(ttlv.ObjectSymmetricKey), id}, err
}

// checkGenerated allows the algorithms whose keys are just random bytes. The vault bounds their length.
func checkGenerated(c *vaultpb.ObjectContent) error {
	switch algorithm := c.GetAlgorithm(); {
	case c.GetType() != ttlv.ObjectSymmetricKey:
		return fail(ttlv.FeatureNotSupported, "only symmetric keys can be generated, not objects of type %d", c.GetType())
	case algorithm == 0 || c.GetBits() == 0:
		return fail(ttlv.InvalidField, "a key needs the attributes %s and %s", attrAlgorithm, attrLength)
	case algorithm == ttlv.AlgorithmAES && !slices.Contains([]uint32{128, 192, 256}, c.GetBits()):
		return fail(ttlv.InvalidField, "an AES key has 128, 192 or 256 bits, not %d", c.GetBits())
	case algorithm != ttlv.AlgorithmAES && (algorithm < ttlv.AlgorithmHMACSHA1 || algorithm > ttlv.AlgorithmHMACSHA512):
		return fail(ttlv.FeatureNotSupported, "only AES and HMAC keys can be generated, not those of algorithm %d", algorithm)
	}
	return nil
}

// register stores a client's key or secret (§4.3). It does not judge the length: MySQL registers any bytes as an AES key.
func (b *batch) register(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	c := &vaultpb.ObjectContent{Type: payload.Find(ttlv.TagObjectType).Uint32()}
	var block ttlv.Item
	switch c.GetType() {
	case ttlv.ObjectSymmetricKey:
		block = payload.Find(ttlv.TagSymmetricKey, ttlv.TagKeyBlock)
	case ttlv.ObjectSecretData:
		data := payload.Find(ttlv.TagSecretData)
		block, c.SecretType = data.Find(ttlv.TagKeyBlock), data.Find(ttlv.TagSecretDataType).Uint32()
	default:
		return nil, fail(ttlv.FeatureNotSupported, "only symmetric keys and secret data can be stored, not objects of type %d", c.GetType())
	}
	value := block.Find(ttlv.TagKeyValue)
	material := value.Find(ttlv.TagKeyMaterial)
	if c.Format = block.Find(ttlv.TagKeyFormatType).Uint32(); c.GetFormat() == ttlv.FormatTransparentSymmetricKey {
		material = material.Find(ttlv.TagKey)
	}
	switch {
	case block.Find(ttlv.TagKeyWrappingData).Present():
		return nil, fail(ttlv.FeatureNotSupported, "key wrapping is not supported")
	case material.Type != ttlv.TypeBytes || len(material.Value) == 0:
		return nil, fail(ttlv.InvalidField, "the request has no Key Material for its Object Type")
	case c.GetType() == ttlv.ObjectSecretData && c.GetSecretType() == 0:
		return nil, fail(ttlv.InvalidField, "secret data needs a Secret Data Type")
	}
	r := &vaultpb.CreateObjectRequest{Content: c, Secret: material.Value}
	err := cmp.Or(checkFormat(c.GetType(), c.GetFormat()), applyTemplate(r, payload.Find(ttlv.TagTemplateAttribute)), applyTemplate(r, value))
	if err != nil {
		return nil, err
	}
	c.Algorithm = cmp.Or(block.Find(ttlv.TagCryptographicAlgorithm).Uint32(), c.GetAlgorithm())
	c.Bits = cmp.Or(block.Find(ttlv.TagCryptographicLength).Uint32(), c.GetBits()) // older keyrings put 256 into every template
	if c.GetType() == ttlv.ObjectSymmetricKey {
		c.Bits = cmp.Or(c.GetBits(), uint32(8*len(material.Value)))
	}
	id, err := b.store(ctx, r)
	return []ttlv.Item{id}, err
}

// rekey generates a key that takes over the names of another (§4.4). The old identifier keeps its bytes.
func (b *batch) rekey(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	var id ttlv.Item
	err := b.onCurrent(ctx, payload, func(k *vaultpb.Key) error {
		r, err := replacement(k, payload)
		if err == nil {
			id, err = b.store(ctx, r)
		}
		return err
	})
	return []ttlv.Item{id}, err
}

// replacement copies an object's attributes, except for those that the request sets.
func replacement(k *vaultpb.Key, payload ttlv.Item) (*vaultpb.CreateObjectRequest, error) {
	o, template := k.GetObject(), payload.Find(ttlv.TagTemplateAttribute)
	r := &vaultpb.CreateObjectRequest{
		Replaces: k.GetId(), ReplacesRevision: o.GetRevision(), Content: o.GetContent(), ActivateAt: o.GetActivateAt(),
		DeactivateAt: o.GetDeactivateAt(), Attributes: o.GetAttributes(),
	}
	for item := range template.All(ttlv.TagAttribute) {
		r.Attributes = slices.DeleteFunc(r.Attributes, func(a *vaultpb.ObjectAttribute) bool { return a.GetName() == attributeOf(item).name })
	}
	if offset := payload.Find(ttlv.TagOffset); offset.Present() {
		r.ActivateAt = timestamppb.New(time.Now().Truncate(time.Second).Add(time.Duration(offset.Uint32()) * time.Second))
		if o.GetActivateAt() != nil && o.GetDeactivateAt() != nil { // it is active for as long
			r.DeactivateAt = &timestamppb.Timestamp{
				Seconds: r.GetActivateAt().GetSeconds() + o.GetDeactivateAt().GetSeconds() - o.GetActivateAt().GetSeconds(),
			}
		}
	}
	if err := applyTemplate(r, template); err != nil {
		return nil, err
	}
	return r, checkGenerated(r.GetContent())
}
