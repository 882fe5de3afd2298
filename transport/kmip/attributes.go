package kmip

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Attributes that are fields of an object, or follow from its key (§3).
const (
	attrIdentifier   = "Unique Identifier"
	attrObjectType   = "Object Type"
	attrAlgorithm    = "Cryptographic Algorithm"
	attrLength       = "Cryptographic Length"
	attrUsageMask    = "Cryptographic Usage Mask"
	attrState        = "State"
	attrDigest       = "Digest"
	attrInitialDate  = "Initial Date"
	attrActivation   = "Activation Date"
	attrDeactivation = "Deactivation Date"
	attrLink         = "Link"
	attrRevocation   = "Revocation Reason"
)

// stored describes an attribute that clients set, and that is kept without having an effect.
type stored struct {
	itemType ttlv.Type // 0: any
	multiple bool
	since    uint32 // minor version
}

var storedAttributes = map[string]stored{
	fsm.AttributeName:                  {ttlv.TypeStructure, true, 0},
	fsm.AttributeGroup:                 {ttlv.TypeText, true, 0},
	"Application Specific Information": {ttlv.TypeStructure, true, 0},
	"Cryptographic Parameters":         {ttlv.TypeStructure, true, 0},
	attrLink:                           {ttlv.TypeStructure, true, 0},
	"Contact Information":              {ttlv.TypeText, false, 0},
	"Operation Policy Name":            {ttlv.TypeText, false, 0},
	"Process Start Date":               {ttlv.TypeDateTime, false, 0},
	"Protect Stop Date":                {ttlv.TypeDateTime, false, 0},
	"Alternative Name":                 {ttlv.TypeStructure, true, 2},
	"Original Creation Date":           {ttlv.TypeDateTime, false, 2},
	"Description":                      {ttlv.TypeText, false, 4},
	"Comment":                          {ttlv.TypeText, false, 4},
	"Sensitive":                        {ttlv.TypeBoolean, false, 4},
	"Extractable":                      {ttlv.TypeBoolean, false, 4},
}

func storedAs(name string) (stored, bool) {
	if strings.HasPrefix(name, "x-") { // a client's custom attribute
		return stored{multiple: true}, true
	}
	s, known := storedAttributes[name]
	return s, known
}

// attribute is an Attribute of a request or an answer.
type attribute struct {
	name  string
	index uint32
	value ttlv.Item
}

func attributeOf(item ttlv.Item) attribute {
	return attribute{item.Find(ttlv.TagAttributeName).Text(), item.Find(ttlv.TagAttributeIndex).Uint32(), item.Find(ttlv.TagAttributeValue)}
}

func (a attribute) item() ttlv.Item { return ttlv.AttributeAt(a.name, a.index, a.value) }

func (a attribute) errType() error {
	return fail(ttlv.InvalidField, "attribute %.64q has no value of its type", a.name)
}

// toPB converts an attribute that a client may set.
func (a attribute) toPB() (*vaultpb.ObjectAttribute, error) {
	rule, known := storedAs(a.name)
	switch {
	case a.isDerived():
		return nil, fail(ttlv.PermissionDenied, "attribute %q cannot be set or changed by this operation", a.name)
	case !known:
		return nil, fail(ttlv.FeatureNotSupported, "attribute %.64q is not supported; the names of custom attributes begin with x-", a.name)
	case !a.value.Present() || rule.itemType != 0 && a.value.Type != rule.itemType:
		return nil, a.errType()
	case a.name == "Sensitive" && a.value.Bool(), a.name == "Extractable" && !a.value.Bool():
		return nil, fail(ttlv.FeatureNotSupported, "every object can be fetched in plaintext, so this value of %s cannot be honoured", a.name)
	case a.name != fsm.AttributeName:
		return &vaultpb.ObjectAttribute{Name: a.name, Index: a.index, Type: uint32(a.value.Type), Value: a.value.Content()}, nil
	}
	text := a.value.Find(ttlv.TagNameValue)
	if text.Type != ttlv.TypeText {
		return nil, a.errType()
	}
	uri := a.value.Find(ttlv.TagNameType).Uint32() == ttlv.NameURI
	return &vaultpb.ObjectAttribute{Name: a.name, Index: a.index, Type: uint32(text.Type), Value: text.Value, Uri: uri}, nil
}

// attributeFromPB has no value if a caller of the API has stored one that is not TTLV.
func attributeFromPB(a *vaultpb.ObjectAttribute) attribute {
	value, _ := ttlv.Compose(ttlv.TagAttributeValue, ttlv.Type(a.GetType()), a.GetValue())
	if a.GetName() == fsm.AttributeName {
		nameType := ttlv.NameText
		if a.GetUri() {
			nameType = ttlv.NameURI
		}
		value = ttlv.Name(value.Text(), nameType)
	}
	return attribute{a.GetName(), a.GetIndex(), value}
}

func (a attribute) isDerived() bool {
	return slices.ContainsFunc(derived, func(d derivation) bool { return d.name == a.name })
}

// number converts the value of an Integer or an Enumeration.
func (a attribute) number() (uint32, error) {
	if a.value.Type != ttlv.TypeInteger && a.value.Type != ttlv.TypeEnumeration {
		return 0, a.errType()
	}
	return a.value.Uint32(), nil
}

// date converts the value of a date. The first second of 1970, which clients send to say "long ago", becomes the second one.
func (a attribute) date() (*timestamppb.Timestamp, error) {
	at := &timestamppb.Timestamp{Seconds: max(1, a.value.Time().Unix())}
	if a.value.Type != ttlv.TypeDateTime || !at.IsValid() {
		return nil, a.errType()
	}
	return at, nil
}

// added returns a list with one more instance of an attribute, and that instance.
func added(all []*vaultpb.ObjectAttribute, a attribute) ([]*vaultpb.ObjectAttribute, attribute, error) {
	rule, _ := storedAs(a.name)
	a.index = 0
	for _, have := range all {
		if have.GetName() != a.name {
			continue
		}
		if !rule.multiple {
			return nil, a, fail(ttlv.IllegalOperation, "attribute %q has a value already, and can have only one", a.name)
		}
		a.index = max(a.index, have.GetIndex()+1)
	}
	pb, err := a.toPB()
	return append(all, pb), a, err
}

// derivation is an attribute that is computed. Its value is absent if the object does not have it.
type derivation struct {
	name  string
	value func(k *vaultpb.Key, minor uint32) ttlv.Item
}

const anyTag = ttlv.TagAttributeValue

// states has KMIP's number for each state that clients see.
var states = map[fsm.KeyState]uint32{
	fsm.StatePreActive: 1, fsm.StateActive: 2, fsm.StateDeactivated: 3, fsm.StateCompromised: 4,
}

var derived = []derivation{
	{attrIdentifier, func(k *vaultpb.Key, _ uint32) ttlv.Item { return identifierOf(k) }},
	{attrObjectType, func(k *vaultpb.Key, _ uint32) ttlv.Item { return objectType(contentOf(k).GetType()) }},
	{attrAlgorithm, func(k *vaultpb.Key, _ uint32) ttlv.Item {
		return unlessZero(ttlv.Enumeration(anyTag, contentOf(k).GetAlgorithm()))
	}},
	{attrLength, func(k *vaultpb.Key, _ uint32) ttlv.Item {
		return unlessZero(ttlv.Integer(anyTag, contentOf(k).GetBits()))
	}},
	{attrUsageMask, func(k *vaultpb.Key, _ uint32) ttlv.Item {
		return unlessZero(ttlv.Integer(anyTag, contentOf(k).GetUsageMask()))
	}},
	{attrState, func(k *vaultpb.Key, _ uint32) ttlv.Item { return ttlv.Enumeration(anyTag, states[stateOf(k)]) }},
	{attrDigest, digest},
	{attrInitialDate, func(k *vaultpb.Key, _ uint32) ttlv.Item {
		return dateTime(cmp.Or(k.GetObject().GetInitialAt(), k.GetCreatedAt()))
	}},
	{attrActivation, func(k *vaultpb.Key, _ uint32) ttlv.Item { return dateTime(k.GetObject().GetActivateAt()) }},
	{attrDeactivation, deactivationDate},
	{"Compromise Occurrence Date", func(k *vaultpb.Key, _ uint32) ttlv.Item { return dateTime(versionOf(k).GetOccurredAt()) }},
	{"Compromise Date", func(k *vaultpb.Key, _ uint32) ttlv.Item { return dateTime(versionOf(k).GetCompromisedAt()) }},
	{attrRevocation, revocationReason},
	{"Last Change Date", lastChange},
}

func contentOf(k *vaultpb.Key) *vaultpb.ObjectContent { return k.GetObject().GetContent() }

// versionOf returns the only version of an object's key.
func versionOf(k *vaultpb.Key) *vaultpb.KeyVersion { return k.GetVersions()[0] }

func dateTime(t *timestamppb.Timestamp) ttlv.Item {
	if t == nil {
		return ttlv.Item{}
	}
	return ttlv.DateTime(anyTag, t.AsTime())
}

func digest(k *vaultpb.Key, minor uint32) ttlv.Item {
	const sha256 uint32 = 6
	if len(k.GetObject().GetDigest()) == 0 {
		return ttlv.Item{}
	}
	d := ttlv.Structure(anyTag, ttlv.Enumeration(ttlv.TagHashingAlgorithm, sha256), ttlv.Bytes(ttlv.TagDigestValue, k.GetObject().GetDigest()))
	if minor >= 1 {
		d.Items = append(d.Items, ttlv.Enumeration(ttlv.TagKeyFormatType, ttlv.FormatRaw))
	}
	return d
}

// deactivationDate is that of the revocation, unless the client's own date came first.
func deactivationDate(k *vaultpb.Key, _ uint32) ttlv.Item {
	planned, changed := k.GetObject().GetDeactivateAt(), versionOf(k).GetChangedAt()
	if fsm.StateNamed(k.GetState()) == fsm.StateDeactivated && (planned == nil || changed.AsTime().Before(planned.AsTime())) {
		return dateTime(changed)
	}
	return dateTime(planned)
}

func revocationReason(k *vaultpb.Key, _ uint32) ttlv.Item {
	reason, err := fsm.ParseRevocation(versionOf(k).GetReason())
	if err != nil || !fsm.StateNamed(k.GetState()).Ended() {
		return ttlv.Item{}
	}
	code := ttlv.Enumeration(ttlv.TagRevocationReasonCode, uint32(slices.Index(revocationCodes, reason.Code)+1))
	if reason.Words == "" {
		return ttlv.Structure(anyTag, code)
	}
	return ttlv.Structure(anyTag, code, ttlv.Text(ttlv.TagRevocationMessage, reason.Words))
}

func lastChange(k *vaultpb.Key, _ uint32) ttlv.Item {
	both := []time.Time{k.GetObject().GetChangedAt().AsTime(), versionOf(k).GetChangedAt().AsTime()}
	return ttlv.DateTime(anyTag, slices.MaxFunc(both, time.Time.Compare))
}

// attributesOf lists the attributes of an object that exist in a version of the protocol.
func attributesOf(k *vaultpb.Key, minor uint32) []attribute {
	var all []attribute
	for _, d := range derived {
		all = append(all, attribute{name: d.name, value: d.value(k, minor)})
	}
	nextLink := uint32(0)
	for _, a := range k.GetObject().GetAttributes() {
		if rule, _ := storedAs(a.GetName()); rule.since <= minor {
			all = append(all, attributeFromPB(a))
		}
		if a.GetName() == attrLink {
			nextLink = max(nextLink, a.GetIndex()+1)
		}
	}
	const replacementLink, replacedLink uint32 = 0x106, 0x107
	link := func(linkType uint32, id string) {
		if id != "" {
			value := ttlv.Structure(anyTag, ttlv.Enumeration(ttlv.TagLinkType, linkType), ttlv.Text(ttlv.TagLinkedObjectIdentifier, id))
			all = append(all, attribute{attrLink, nextLink, value})
			nextLink++
		}
	}
	link(replacedLink, k.GetObject().GetReplaces())
	link(replacementLink, k.GetObject().GetReplacedBy())
	return slices.DeleteFunc(all, func(a attribute) bool { return !a.value.Present() })
}
