package transit

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"sync"
)

// member is a name in a JSON object.
type member struct{ name string }

// The members of results.
var (
	ciphertextMember = member{"ciphertext"}
	plaintextMember  = member{"plaintext"}
	signatureMember  = member{"signature"}
	hmacMember       = member{"hmac"}
	validMember      = member{"valid"}
	errorMember      = member{"error"}
	keyVersionMember = member{"key_version"}
	referenceMember  = member{"reference"}
	batchMember      = member{"batch_results"}
)

// begin appends what stands before the member's value.
func (m member) begin(b []byte) []byte { return append(append(append(b, '"'), m.name...), `":`...) }

// result is the answer to one key operation. It is written without encoding/json, which would scan and copy the base64 again.
type result struct {
	member     member // that has the value; zero: there is none
	value      []byte
	encoding   *base64.Encoding
	version    uint32 // for the prefix vault:vN:; 0: there is none
	keyVersion bool   // the member key_version repeats it
	unprefixed bool   // the value is in the format of another protocol, and only key_version has the version
	valid      bool   // without a value and a failure
	failure    string
	reference  string
}

// results are the data of an answer: one result, or those of a batch.
type results struct {
	all   []result
	batch bool
}

// appendTo appends the result as an object, with its members in the order of their names, as encoding/json writes a map.
func (r *result) appendTo(b []byte, referenced bool) []byte {
	b = append(b, '{')
	last := r.failure == "" && (r.member == member{} || r.member.name > referenceMember.name)
	if !last {
		b = append(r.appendValue(b), ',')
	}
	if r.keyVersion {
		b = append(strconv.AppendUint(keyVersionMember.begin(b), uint64(r.version), 10), ',')
	}
	if referenced {
		b = append(appendString(referenceMember.begin(b), r.reference), ',')
	}
	if last {
		b = append(r.appendValue(b), ',')
	}
	b[len(b)-1] = '}'
	return b
}

func (r *result) appendValue(b []byte) []byte {
	switch {
	case r.failure != "":
		return appendString(errorMember.begin(b), r.failure)
	case r.member == member{}:
		return strconv.AppendBool(validMember.begin(b), r.valid)
	}
	b = append(r.member.begin(b), '"')
	if r.version != 0 && !r.unprefixed {
		b = append(strconv.AppendUint(append(b, versionPrefix...), uint64(r.version), 10), ':')
	}
	return append(appendBase64(r.encoding, b, r.value), '"')
}

func appendString(b []byte, s string) []byte {
	if s == "" {
		return append(b, `""`...)
	}
	quoted, _ := json.Marshal(s) // a string always can be
	return append(b, quoted...)
}

// maxPooledAnswer bounds a buffer that is kept for the next answer, in bytes. No client is charged for it meanwhile.
const maxPooledAnswer = 256 << 10

var answerBuffers = sync.Pool{New: func() any { return new([]byte) }} // sync.Pool has no type

// reply is the envelope that Vault puts around an answer. No answer has a lease, or is wrapped. It is a struct because encoding a map
// took 3 % of a small request.
type reply struct {
	Auth          object    `json:"auth"`
	Data          any       `json:"data"` // each route has its own type
	LeaseDuration int       `json:"lease_duration"`
	LeaseID       string    `json:"lease_id"`
	Renewable     bool      `json:"renewable"`
	RequestID     string    `json:"request_id"`
	Warnings      []string  `json:"warnings"`
	WrapInfo      *struct{} `json:"wrap_info"`
}

// beforeData begins the JSON of a reply that has no Auth.
const beforeData = `{"auth":null,"data":`

// write answers with the results as the data of an envelope, whose Auth and Data must be nil.
func (rs results) write(w http.ResponseWriter, code int, envelope reply) {
	const around = 80                  // what a result takes beside its value
	empty, _ := json.Marshal(envelope) // of strings, numbers and nil
	rest := empty[len(beforeData+"null"):]
	size := len(rest) + around
	for i := range rs.all {
		size += std.EncodedLen(len(rs.all[i].value)) + around
	}
	pooled := answerBuffers.Get().(*[]byte)
	b := append(slices.Grow((*pooled)[:0], size), beforeData...)
	if rs.batch {
		b = append(batchMember.begin(append(b, '{')), '[')
		for i := range rs.all {
			b = append(rs.all[i].appendTo(b, true), ',')
		}
		b = append(b[:len(b)-1], "]}"...)
	} else {
		b = rs.all[0].appendTo(b, false)
	}
	b = append(append(b, rest...), '\n')
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	writeHeader(w, code)
	_, _ = w.Write(b) // a client that went away reads nothing
	if cap(b) <= maxPooledAnswer {
		clear(b) // it may hold a plaintext
		*pooled = b
		answerBuffers.Put(pooled)
	}
}
