// Package objectfile reads the objects of another KMIP server, for conclave kmip import: from a file with one JSON object for each,
// or from the database of PyKMIP's server. No error of this package quotes a secret.
package objectfile

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// MaxBytes bounds the input, which is held in memory so that all of it is checked before the first import.
const MaxBytes = 256 << 20

// ErrUnsupported marks a valid object that the cluster cannot serve as its former server did.
var ErrUnsupported = errors.New("not supported")

// Object is one object of the file. Numbers are those of KMIP 1.4.
type Object struct {
	ID               string      `json:"id"`
	Owner            string      `json:"owner"` // the client to which it belonged
	Type             string      `json:"type"`
	Secret           string      `json:"secret"` // hexadecimal
	State            string      `json:"state"`
	Format           uint32      `json:"format"`
	Algorithm        uint32      `json:"algorithm"`
	Bits             uint32      `json:"bits"`
	UsageMask        uint32      `json:"usage_mask"`
	SecretType       uint32      `json:"secret_type"`
	InitialDate      string      `json:"initial_date"` // RFC 3339, like the next two
	ActivationDate   string      `json:"activation_date"`
	DeactivationDate string      `json:"deactivation_date"`
	Attributes       []Attribute `json:"attributes"`
}

// Attribute is one instance of an attribute. Its value is a text, unless Type says otherwise.
type Attribute struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	Namespace string `json:"namespace"` // of Application Specific Information
	URI       bool   `json:"uri"`       // of a Name
	Type      uint8  `json:"type"`      // of a custom attribute: a TTLV item type, with which Value is hexadecimal
}

// Parse reads a sequence of JSON objects. It refuses fields that it does not know, and an identifier that appears twice.
func Parse(file []byte) ([]Object, error) {
	in := json.NewDecoder(bytes.NewReader(textfile.Text(file)))
	in.DisallowUnknownFields()
	var all []Object
	for seen := map[string]bool{}; ; {
		var o Object
		err := in.Decode(&o)
		if _, malformed := errors.AsType[*json.SyntaxError](err); malformed { // its text quotes the input
			return nil, fmt.Errorf("entry %d is not valid JSON", len(all)+1)
		}
		switch {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, fmt.Errorf("entry %d: %w", len(all)+1, textfile.JSONError(err))
		case o.ID == "":
			return nil, fmt.Errorf("entry %d has no id", len(all)+1)
		case seen[o.ID]:
			return nil, fmt.Errorf("the id %.80q appears twice", o.ID)
		}
		all, seen[o.ID] = append(all, o), true
	}
}

// Request returns the call that imports the object into a folder. The error may be ErrUnsupported.
func (o Object) Request(folder string) (*vaultpb.ImportObjectRequest, error) {
	r := &vaultpb.ImportObjectRequest{Key: folder + "/" + o.ID, State: o.State}
	var err error
	if r.Secret, err = hex.DecodeString(o.Secret); err != nil || len(r.GetSecret()) == 0 {
		err = errors.New("secret must be a text of hexadecimal digits")
	}
	var errContent, errAttributes, errInitial, errActivation, errDeactivation error
	r.Content, errContent = o.content(len(r.GetSecret()))
	r.Attributes, errAttributes = o.attributes()
	r.InitialAt, errInitial = date("initial_date", o.InitialDate)
	r.ActivateAt, errActivation = date("activation_date", o.ActivationDate)
	r.DeactivateAt, errDeactivation = date("deactivation_date", o.DeactivationDate)
	if err := cmp.Or(errContent, err, o.check(r), errAttributes, errInitial, errActivation, errDeactivation); err != nil {
		return nil, fmt.Errorf("object %.80q: %w", o.ID, err)
	}
	return r, nil
}

func (o Object) check(r *vaultpb.ImportObjectRequest) error {
	switch {
	case !slices.Contains([]string{"pre-active", "active", "deactivated", "compromised"}, o.State):
		return fmt.Errorf("state must be pre-active, active, deactivated or compromised, not %.40q", o.State)
	case strings.Contains(o.ID, "/") || fsm.ValidKeyName(r.GetKey()) != nil:
		return fmt.Errorf("its identifier is %w: use letters, digits, '.', '_' or '-', beginning with a letter or digit", ErrUnsupported)
	case len(r.GetSecret()) > fsm.MaxObjectBytes:
		return fmt.Errorf("a secret of more than %d bytes is %w", fsm.MaxObjectBytes, ErrUnsupported)
	}
	c, bits := r.GetContent(), uint32(8*len(r.GetSecret()))
	if c.GetType() == ttlv.ObjectSymmetricKey && c.GetAlgorithm() == ttlv.AlgorithmAES {
		if c.GetBits() != bits || !slices.Contains([]uint32{128, 192, 256, 512}, bits) { // XTS has two keys
			return fmt.Errorf("an AES key of %d bits with a secret of %d bits is %w", c.GetBits(), bits, ErrUnsupported)
		}
	}
	now := fsm.TimeOf(time.Now())
	at := func(t *timestamppb.Timestamp) fsm.Time { return fsm.Time(t.GetSeconds() * 1000) }
	if !fsm.StateNamed(o.State).FitsDates(at(r.GetActivateAt()), at(r.GetDeactivateAt()), now) {
		return fmt.Errorf("its activation and deactivation dates contradict the state %s", o.State)
	}
	return nil
}

func (o Object) content(secretBytes int) (*vaultpb.ObjectContent, error) {
	c := &vaultpb.ObjectContent{Format: o.Format, Algorithm: o.Algorithm, Bits: o.Bits, UsageMask: o.UsageMask, SecretType: o.SecretType}
	const password = 1
	formats := []uint32{ttlv.FormatRaw, ttlv.FormatOpaque}
	switch o.Type {
	case "":
		return nil, errors.New("type must be symmetric-key or secret-data")
	case fsm.SymmetricKey.String():
		c.Type, c.Format, formats = ttlv.ObjectSymmetricKey, cmp.Or(o.Format, ttlv.FormatRaw), append(formats, ttlv.FormatTransparentSymmetricKey)
		c.Algorithm, c.Bits = cmp.Or(o.Algorithm, ttlv.AlgorithmAES), cmp.Or(o.Bits, uint32(8*secretBytes))
	case fsm.SecretData.String():
		c.Type, c.Format, c.SecretType = ttlv.ObjectSecretData, cmp.Or(o.Format, ttlv.FormatOpaque), cmp.Or(o.SecretType, password)
	default:
		return nil, fmt.Errorf("the type %.40q is %w", o.Type, ErrUnsupported)
	}
	if !slices.Contains(formats, c.GetFormat()) {
		return nil, fmt.Errorf("the format %d is %w", c.GetFormat(), ErrUnsupported)
	}
	return c, nil
}

func date(field, text string) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil || at.Unix() < 1 {
		return nil, fmt.Errorf("%s must be a time after 1970, like 2030-01-31T12:00:00Z", field)
	}
	return timestamppb.New(at), nil
}

// attributes numbers the instances of each name in the order of the file.
func (o Object) attributes() (all []*vaultpb.ObjectAttribute, _ error) {
	instances, size := map[string]uint32{}, 0
	for _, a := range o.Attributes {
		value, err := a.value()
		if err != nil {
			return nil, err
		}
		all = append(all, &vaultpb.ObjectAttribute{
			Name: a.Name, Index: instances[a.Name], Type: uint32(value.Type), Value: value.Content(), Uri: a.URI && a.Name == fsm.AttributeName,
		})
		instances[a.Name]++
		size += len(a.Name) + len(value.Content())
	}
	if len(all) > fsm.MaxAttributes || size > fsm.MaxAttributesBytes {
		return nil, fmt.Errorf("more than %d attributes, or %d bytes of them, are %w", fsm.MaxAttributes, fsm.MaxAttributesBytes, ErrUnsupported)
	}
	return all, nil
}

// textAttributes are the standard attributes that the cluster stores as a text.
var textAttributes = []string{
	fsm.AttributeName, fsm.AttributeGroup, "Contact Information", "Operation Policy Name", "Description", "Comment",
}

func (a Attribute) value() (ttlv.Item, error) {
	const tagApplicationData, tagApplicationNamespace ttlv.Tag = 0x420002, 0x420003
	switch custom := strings.HasPrefix(a.Name, "x-"); {
	case custom && a.Type != 0:
		content, errHex := hex.DecodeString(a.Value)
		item, err := ttlv.Compose(ttlv.TagAttributeValue, ttlv.Type(a.Type), content)
		if errHex != nil || err != nil {
			return item, fmt.Errorf("attribute %.64q: the value must be a TTLV value of type %d in hexadecimal digits", a.Name, a.Type)
		}
		return item, nil
	case a.Type != 0:
		return ttlv.Item{}, fmt.Errorf("attribute %.64q: only a custom attribute, whose name begins with x-, takes a type", a.Name)
	case custom || slices.Contains(textAttributes, a.Name):
		return ttlv.Text(ttlv.TagAttributeValue, a.Value), nil
	case a.Name == "Application Specific Information":
		return ttlv.Structure(ttlv.TagAttributeValue,
			ttlv.Text(tagApplicationNamespace, a.Namespace), ttlv.Text(tagApplicationData, a.Value)), nil
	}
	return ttlv.Item{}, fmt.Errorf("the attribute %.64q is %w", a.Name, ErrUnsupported)
}
