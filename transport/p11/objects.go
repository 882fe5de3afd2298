package p11

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxHandles bounds the objects that one program has been shown since it began: four times what the token has at once.
const maxHandles = 4 * (3*maxVersions + maxCertificates)

// attributes are those of an object, with values as the wire has them.
type attributes map[attribute][]byte

// object is a private key, a public key or a certificate. It never changes.
type object struct {
	attributes
	identity identity
	signs    *version // of a private key
}

// identity is the same for two objects only if they are the same for a program.
type identity [sha256.Size]byte

func newObject(class uint64, parts ...attributes) *object {
	o := &object{attributes: attributes{ckaClass: ulong(class), ckaToken: boolean(true)}}
	o.deny(ckaPrivate, ckaModifiable, ckaCopyable) // CKA_PRIVATE would hide it until a login
	for _, part := range parts {
		maps.Copy(o.attributes, part)
	}
	var all encoder
	for _, a := range []attribute{ckaClass, ckaID, ckaValue} {
		all.bytes(o.attributes[a])
	}
	o.identity = sha256.Sum256(all)
	return o
}

func (as attributes) deny(all ...attribute) {
	for _, a := range all {
		as[a] = boolean(false)
	}
}

func (o *object) matches(template []condition) bool {
	return !slices.ContainsFunc(template, func(c condition) bool {
		value, has := o.attributes[c.attribute]
		return !has || !bytes.Equal(value, c.value)
	})
}

// sensitive reports whether the attribute is one of the private key's values. This process never has them.
func (o *object) sensitive(a attribute) bool {
	if o.signs == nil {
		return false
	}
	return a == ckaValue || o.signs.keyType == ckkRSA && a >= ckaPrivateExponent && a <= ckaCoefficient
}

// version is one version of a key of the cluster.
type version struct {
	name    string
	number  uint32
	label   string
	id      []byte
	keyType uint64
	public  crypto.PublicKey
	info    []byte    // SubjectPublicKeyInfo
	size    int       // of a signature, in bytes
	pair    []*object // private and public key
}

func labelOf(name string, number uint32) string { return fmt.Sprintf("%s@%d", name, number) }

// newVersion makes the objects of a version whose public half is in text, as PEM.
func newVersion(name string, of *vaultpb.KeyVersion, text string) (*version, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("its public key is not in PEM format")
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err == nil {
		_, err = asn1.Unmarshal(block.Bytes, &info)
	}
	if err != nil {
		return nil, fmt.Errorf("reading its public key: %w", err)
	}
	v := &version{name: name, number: of.GetVersion(), label: labelOf(name, of.GetVersion()), public: public, info: block.Bytes}
	// With the label, since two keys may have the same material. With the material, since a restored cluster may give a number again.
	id := sha256.Sum256(slices.Concat([]byte(v.label), []byte{0}, v.info))
	v.id = id[:20]

	// The private key has the public numbers too: ssh and Java read them there.
	both := attributes{ckaLabel: []byte(v.label), ckaID: v.id, ckaSubject: {}, ckaPublicKeyInfo: v.info, ckaLocal: boolean(of.GetOrigin() == "generated")}
	both.deny(ckaDerive)
	switch key := public.(type) {
	case *rsa.PublicKey:
		v.keyType, v.size = ckkRSA, key.Size()
		both[ckaModulus], both[ckaModulusBits], both[ckaPublicExponent] = key.N.Bytes(), ulong(uint64(key.N.BitLen())), big.NewInt(int64(key.E)).Bytes()
	case *ecdsa.PublicKey:
		v.keyType, v.size = ckkEC, 2*((key.Params().BitSize+7)/8)
		point, _ := asn1.Marshal(info.Key.Bytes) // an OCTET STRING, which cannot fail
		both[ckaECParams], both[ckaECPoint] = info.Algorithm.Parameters.FullBytes, point
	default:
		return nil, fmt.Errorf("its public key is a %T", public)
	}
	both[ckaKeyType] = ulong(v.keyType)

	inside := boolean(of.GetOrigin() == "generated" && !of.GetExportable())
	private := attributes{ckaSign: boolean(true), ckaSensitive: boolean(true), ckaAlwaysSensitive: inside, ckaNeverExtractable: inside}
	private.deny(ckaExtractable, ckaDecrypt, ckaUnwrap, ckaSignRecover, ckaAlwaysAuthenticate, ckaWrapWithTrusted)
	published := attributes{ckaVerify: boolean(true)}
	published.deny(ckaEncrypt, ckaWrap, ckaVerifyRecover, ckaTrusted)
	v.pair = []*object{newObject(ckoPrivateKey, both, private), newObject(ckoPublicKey, both, published)}
	v.pair[0].signs = v
	return v, nil
}

// certificateObject is never trusted: the token holds certificates, and does not vouch for them.
func certificateObject(c *x509.Certificate, label string, id []byte) *object {
	serial, _ := asn1.Marshal(c.SerialNumber) // an INTEGER, which cannot fail
	return newObject(ckoCertificate, attributes{
		ckaLabel: []byte(label), ckaID: id, ckaCertificateType: ulong(ckcX509), ckaCertificateCategory: ulong(0), ckaTrusted: boolean(false),
		ckaValue: c.Raw, ckaSubject: c.RawSubject, ckaIssuer: c.RawIssuer, ckaSerialNumber: serial, ckaPublicKeyInfo: c.RawSubjectPublicKeyInfo,
	})
}

// object returns nil for a handle that the program was never given.
func (a *application) object(handle uint64) *object {
	if handle == 0 || handle > uint64(len(a.objects)) {
		return nil
	}
	return a.objects[handle-1]
}

func (a *application) findInit(ctx context.Context, in *decoder, _ *encoder) error {
	handle, template := in.ulong(), in.template()
	s, err := a.session(in, handle)
	if err != nil {
		return err
	}
	if s.searching {
		return ckrOperationActive
	}
	objects, err := a.token.catalog.objects(ctx)
	if err != nil {
		return err
	}
	var found []uint64
	for _, o := range objects {
		if !o.matches(template) {
			continue
		}
		if a.handles[o.identity] == 0 {
			if len(a.objects) >= maxHandles {
				return ckrDeviceMemory.because("the program has seen %d objects, which is the limit; start it again", maxHandles)
			}
			a.objects = append(a.objects, o)
			a.handles[o.identity] = uint64(len(a.objects))
		}
		if at := &a.objects[a.handles[o.identity]-1]; *at == nil { // it was absent when the handles were restored
			*at = o
		}
		found = append(found, a.handles[o.identity])
	}
	if name := nameIn(template); name != "" && len(found) == 0 {
		a.log.Warn("no such private key; labels are NAME@VERSION, of versions that are active or suspended and that the credential may see", "sought", name)
		a.token.catalog.reportIfScheduled(ctx, template)
	}
	s.searching, s.found = true, found
	return nil
}

// nameIn returns the label or id by which a template seeks a private key, if it does.
func nameIn(template []condition) string {
	var names []string
	private := false
	for _, c := range template {
		switch value := c.value[:min(len(c.value), 256)]; c.attribute {
		case ckaClass:
			private = bytes.Equal(value, ulong(ckoPrivateKey))
		case ckaLabel:
			names = append(names, string(value))
		case ckaID:
			names = append(names, hex.EncodeToString(value))
		}
	}
	if !private {
		return ""
	}
	return strings.Join(names[:min(len(names), 2)], " ")
}

func (a *application) find(_ context.Context, in *decoder, out *encoder) error {
	handle, room := in.ulong(), in.room()
	s, err := a.session(in, handle)
	if err != nil {
		return err
	}
	if !s.searching {
		return ckrOperationNotInitialized
	}
	n := min(room, len(s.found))
	out.ulongs(s.found[:n], n)
	s.found = s.found[n:]
	return nil
}

func (a *application) findFinal(_ context.Context, in *decoder, _ *encoder) error {
	s, err := a.session(in, in.ulong())
	if err != nil {
		return err
	}
	if !s.searching {
		return ckrOperationNotInitialized
	}
	s.searching, s.found = false, nil
	return nil
}

// attributeValue answers for every attribute, also if one fails, and then gives a code for the whole (PKCS #11 2.40 §5.7).
func (a *application) attributeValue(_ context.Context, in *decoder, out *encoder) error {
	handle, o, all := in.ulong(), a.object(in.ulong()), in.wanted()
	if _, err := a.session(in, handle); err != nil {
		return err
	}
	if o == nil {
		return ckrObjectHandleInvalid
	}
	rv := ckrOK
	out.uint32(uint32(len(all)))
	for _, w := range all {
		switch value, has := o.attributes[w.attribute]; {
		case o.sensitive(w.attribute):
			rv = ckrAttributeSensitive
		case !has:
			rv = ckrAttributeTypeInvalid
		case w.room != 0 && w.room < len(value):
			rv = ckrBufferTooSmall
		case len(*out)+len(value) > maxMessage:
			return ckrDeviceMemory.because("the attributes are larger than %d bytes together; the program must ask for fewer", maxMessage)
		default:
			out.attribute(w.attribute, value)
			continue
		}
		out.noAttribute(w.attribute)
	}
	out.ulong(uint64(rv))
	return nil
}
