package transport_test

import (
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// freshID is replaced by a new request id for each caller.
const freshID = "01900000-0000-7000-8000-000000000000"

// oddTexts fit no field.
var oddTexts = []string{
	"", " ", "\x00", "a\nb", "\x1b[2J", "*", "**", "/", "//", "..", "a/../b", "f/", "%s%n", "-1", "0", "18446744073709551615", "99999999999999999999", "é\u202e", "=", "a=", ":", "a:", "{", "{user}",
	"null", "AAAA", "dns:", "ip:", "dns:*", "::/0", "http://[", "a.b.c", "e30.e30.", strings.Repeat("a", 300), strings.Repeat("a/", 200), strings.Repeat("é", 5000), strings.Repeat("<", 70000),
}

func hybridRecipient() string {
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		panic(err)
	}
	return identity.Recipient().String()
}

// oddSeconds are at and beyond the ends of time.Duration, of dates and of protobuf's durations.
var oddSeconds = []int64{0, -1, 9223372036, 9223372037, 253402300799, -62135596800, 315576000000, math.MaxInt64, math.MinInt64}

// goodTexts has what fields may hold, by their names, or by SERVICE.FIELD, MESSAGE.FIELD. No key is of RSA, which takes long to make. newStage makes what is named here.
var goodTexts = map[string]string{
	"name key subject target": "f/ed f/ec f/aes f/mac f/ecdh f/kem f/dsa",
	"Issuers.name":            "f/x509 f/x509 f/ssh f/jwt f/ec",
	"IssueX509Request.name IssueAuthorityRequest.name": "f/x509",
	"IssueSSHRequest.name":                             "f/ssh",
	"IssueJWTRequest.name":                             "f/jwt",
	"SignRequest.name VerifyRequest.name":              "f/ed f/ec f/dsa f/aes",
	"MacRequest.name VerifyMacRequest.name":            "f/mac f/mac f/ed",
	"EncryptRequest.name DecryptRequest.name RewrapRequest.name GenerateDataKeyRequest.name": "f/aes f/aes f/kem",
	"Classes.name class classes":             "spare spare standard critical",
	"Cluster.name Access.name":               "bob carl team",
	"algorithm algorithms":                   "ed25519 ecdsa-p256 aes-256-gcm hmac-sha256 ecdsa-p384 ecdh-p256 ml-kem-768",
	"node":                                   "n1 n1 n9",
	"role":                                   "user user auditor administrator custodian node",
	"SetPasskeyAddressRequest.address":       "https://vault.example.com https://Vault.example.com:7300/console/",
	"form":                                   "ecdh",
	"template Template.name":                 "web",
	"who as identity actor owner add remove": "bob carl user/bob administrator/ada @team",
	"action actions operation":               "sign encrypt key.create key.destroy key.sign destroy export",
	"path prefix keys":                       "f f/ f/ed f/* * class:spare",
	"custodian Custodian.name":               "alice bob carol",
	"reason description":                     "because",
	"file":                                   "-/ocsp -/1.crl -/4294967296.crl -/1.crt -/chain.pem -/root.pem -/latest.crl -/ca.pub -/revoked.krl -/jwks.json",
	"names permitted excluded":               "dns:a.example.com dns:*.example.com dns:{name}.example.com ip:10.0.0.0/8 email:a@example.com uri:spiffe://a/b cn:x",
	"principals audiences IssueJWTRequest.subject": "bob",
	"CommitEntropyRequest.recipient":               hybridRecipient(),

	"scheme":                    "pss-sha256 ecdsa-sha256 der raw",
	"usages":                    "server client",
	"cause":                     "key-compromise superseded",
	"issues":                    "x509 ssh jwt",
	"purpose":                   "unseal genesis roster",
	"states":                    "active suspended",
	"label labels":              "a=b users=bob",
	"Label.name":                "CN O users a",
	"Link.kind":                 "replaces certificate",
	"lease":                     "strict leased available",
	"usage_log":                 "forwarded durable buffered",
	"networks from":             "10.0.0.0/8 127.0.0.0/8",
	"policies":                  "1.2.3 2.999999999999999999999.1 3.1",
	"url issuer":                "http://127.0.0.1:1",
	"code":                      "123456",
	"ForeignAuthority.match":    "dns:{name}.example.com",
	"ForeignAuthority.identity": "{name}",
	"ChangeGroupRequest.name":   "team",
	"RequestCertificateRequest.name SetTemplateRequest.name": "f/x509 f/x509 f/ssh f/jwt",
	"AgreeRequest.name": "f/ecdh f/ecdh f/ec",
	"EncapsulateRequest.name DecapsulateRequest.name": "f/kem f/kem f/aes",
	"folder Mount.path": "f",
	"hours":             "mon-fri",
	"outcomes":          "done refused",

	"ImportObjectRequest.key":   "f/1 f/ed",
	"ImportObjectRequest.state": "active compromised",

	"Wallets.name":              "f/hot f/hot f/ed",
	"CreateWalletRequest.chain": "ethereum ethereum bitcoin",
	"CreateWalletRequest.name":  "f/hot f/warm f/cold",
}

// inventor makes requests that are wrong in a few places. One that is wrong everywhere would only meet the first check.
type inventor struct {
	*rand.Rand
	service string
	odd     float64                             // the chance of each value of this request to be odd
	texts   map[string][]string                 // see goodTexts; and from replies
	blobs   map[string][][]byte                 // the same of bytes
	seen    map[protoreflect.Name]proto.Message // the latest of each type in replies
}

func newInventor() *inventor {
	in := &inventor{texts: map[string][]string{}, blobs: map[string][][]byte{}, seen: map[protoreflect.Name]proto.Message{}}
	for fields, values := range goodTexts {
		for field := range strings.FieldsSeq(fields) {
			in.texts[field] = strings.Fields(values)
		}
	}
	return in
}

func pick[T any](in *inventor, of ...T) T { return of[in.IntN(len(of))] }

func (in *inventor) chance(p float64) bool { return in.Float64() < p }

// requests never end. The first ones have the needed fields and one other, which is odd: each field has its turn, and a date or a duration one for each of oddSeconds.
// The second value says whether these are over.
func (in *inventor) requests(m protoreflect.MethodDescriptor) iter.Seq2[protoreflect.Message, bool] {
	return func(yield func(protoreflect.Message, bool) bool) {
		in.service = string(m.Parent().Name())
		for i := range m.Input().Fields().Len() {
			f := m.Input().Fields().Get(i)
			for _, seconds := range oddSeconds {
				in.odd = 0
				made := in.message(m.Input(), 0)
				in.odd = 1
				if isTime(f.Message()) {
					made.Mutable(f).Message().Set(f.Message().Fields().ByName("seconds"), protoreflect.ValueOf(seconds))
				} else {
					in.fill(made, f, .5)
				}
				if !yield(made, false) {
					return
				}
				if !isTime(f.Message()) {
					break
				}
			}
		}
		for {
			in.odd = pick(in, 0, .05, .3)
			if !yield(in.message(m.Input(), pick(in, .1, .3, .6, 1)), true) {
				return
			}
		}
	}
}

func isTime(m protoreflect.MessageDescriptor) bool {
	return m != nil && (m.Name() == "Timestamp" || m.Name() == "Duration")
}

// blank is of the generated type, because the SDK signs only such.
func blank(of protoreflect.MessageDescriptor) protoreflect.Message {
	typ, _ := protoregistry.GlobalTypes.FindMessageByName(of.FullName())
	return typ.New()
}

// needed are the fields without which a call ends at once.
var needed = strings.Fields(`request_id name reason template algorithm role who path action node custodian data plaintext ciphertext id ceremony recipient peer file form csr
	class rule operation authority roster limit lease usage_log min_destroy_wait revision time code previous identity match
	certificates secret_sha256 mount folder token rules period transaction CreateWalletRequest.chain SetPasskeyAddressRequest.address
	ImportObjectRequest.key ImportObjectRequest.state ImportObjectRequest.secret ImportObjectRequest.content ObjectContent.type`)

// message has the needed fields, and a share of the others.
func (in *inventor) message(of protoreflect.MessageDescriptor, share float64) protoreflect.Message {
	m, fields := blank(of), of.Fields()
	if isTime(of) {
		seconds := pick[int64](in, 3600, 86400, 40*86400)
		if of.Name() == "Timestamp" {
			seconds = time.Now().Unix() + pick(in, seconds, -seconds, 0)
		}
		if in.chance(in.odd) {
			seconds = pick(in, oddSeconds...)
			m.Set(fields.ByName("nanos"), protoreflect.ValueOf(pick[int32](in, 0, 0, 0, -1, 999999999, math.MaxInt32)))
		}
		m.Set(fields.ByName("seconds"), protoreflect.ValueOf(seconds))
		return m
	}
	if seen := in.seen[of.Name()]; seen != nil && in.chance(.5) { // a roster or a class is hard to guess
		m = proto.Clone(seen).ProtoReflect()
		in.fill(m, fields.Get(in.IntN(fields.Len())), share/2)
		return m
	}
	for i := range fields.Len() {
		f := fields.Get(i)
		choice := f.ContainingOneof() != nil && !f.HasOptionalKeyword()
		isNeeded := slices.Contains(needed, string(f.Name())) || slices.Contains(needed, string(of.Name()+"."+f.Name()))
		if in.chance(share) || !choice && isNeeded && !in.chance(in.odd/2) {
			in.fill(m, f, share/2)
		}
	}
	return m
}

func (in *inventor) fill(m protoreflect.Message, f protoreflect.FieldDescriptor, share float64) {
	for range pick(in, 1, 1, 1, 2, 3) {
		switch {
		case f.IsMap():
			m.Mutable(f).Map().Set(in.value(f.MapKey(), share).MapKey(), in.value(f.MapValue(), share))
		case f.IsList():
			m.Mutable(f).List().Append(in.value(f, share))
		default:
			m.Set(f, in.value(f, share))
		}
	}
}

func (in *inventor) value(f protoreflect.FieldDescriptor, share float64) protoreflect.Value {
	odd, n := in.chance(in.odd), in.Int64N(3)
	if odd {
		n = pick[int64](in, -1, 5, 128, 256, 1000, math.MaxInt32, math.MinInt32, math.MaxUint32, math.MaxInt64, math.MinInt64, 1<<40)
	}
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOf(in.text(f, odd))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf(in.blob(f, odd))
	case protoreflect.MessageKind:
		return protoreflect.ValueOf(in.message(f.Message(), share))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(true)
	case protoreflect.EnumKind:
		if !odd {
			n = in.Int64N(int64(f.Enum().Values().Len()))
		}
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(int32(n))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(uint32(n))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOf(n)
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOf(uint64(n))
	}
	panic("the inventor knows no values for " + f.FullName())
}

func (in *inventor) text(f protoreflect.FieldDescriptor, odd bool) string {
	name, message := string(f.Name()), string(f.Parent().Name())
	good := "a"
	for _, key := range []string{name, in.service + "." + name, message + "." + name} {
		if len(in.texts[key]) > 0 {
			good = pick(in, in.texts[key]...)
		}
	}
	switch {
	case name == "request_id":
		good = freshID
	case name == "name" && (message == "CreateKeyRequest" || message == "CreateImportKeyRequest"):
		good = "f/new" + strconv.Itoa(in.IntN(1000))
	case name == "name" && message == "Class":
		good = pick(in, "spare", "new"+strconv.Itoa(in.IntN(10)))
	}
	switch {
	case !odd:
		return good
	case in.chance(.5):
		return pick(in, oddTexts...)
	}
	return strings.ToValidUTF8(string(in.spoil([]byte(good))), "?") // other texts gRPC refuses by itself
}

func (in *inventor) blob(f protoreflect.FieldDescriptor, odd bool) []byte {
	if known := in.blobs[string(f.Name())]; len(known) > 0 && in.chance(.8) {
		if odd {
			return in.spoil(pick(in, known...))
		}
		return pick(in, known...)
	}
	size := 32 // of hashes, nonces and custodians' keys
	if strings.HasSuffix(string(f.Name()), "signature") {
		size = 64
	}
	if odd {
		size = pick(in, 0, 1, 12, 16, 28, 31, 33, 48, 65, 91, 384, 1088, 5000)
	}
	return slices.Repeat([]byte{pick[byte](in, 0, 1, 0x30, 0xff)}, size)
}

// spoil cuts a copy short, or changes or adds a byte. It draws as many numbers whatever the length is, which keys and signatures choose.
func (in *inventor) spoil(b []byte) []byte {
	at, with := int(in.Float64()*float64(len(b))), []byte{pick[byte](in, 0, 1, '/', 'A', 127, 128, 255)}
	return pick(in, b[:at], slices.Concat(b[:at], with, b[at:]), slices.Concat(b[:at], with, b[min(at+1, len(b)):]))
}

// learn keeps of a reply what only a node can make, for later requests: ids, tokens of pages, ciphertexts, rosters.
func (in *inventor) learn(m protoreflect.Message) {
	const kept = 20
	in.seen[m.Descriptor().Name()] = m.Interface()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		name, v := strings.TrimPrefix(string(f.Name()), "next_"), m.Get(f)
		if !m.Has(f) || f.IsMap() {
			continue
		}
		if f.IsList() {
			v = v.List().Get(0)
		}
		switch v := v.Interface().(type) {
		case protoreflect.Message:
			in.learn(v)
		case []byte:
			in.blobs[name] = append(in.blobs[name][max(0, len(in.blobs[name])-kept):], v)
		case string:
			for _, field := range map[string][]string{"id": {"id", "import_key", "ceremony", "grants"}, "page_token": {name}, "serial": {name}, "certificate": {name, "chain"}}[name] {
				in.texts[field] = append(in.texts[field][max(0, len(in.texts[field])-kept):], v)
			}
		}
	}
}
