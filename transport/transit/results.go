package transit

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strconv"
)

// result is the answer to one key operation. It is written without encoding/json, which would scan and copy the base64 again.
type result struct {
	name       string // of the member with the value; empty: there is none
	value      []byte
	encoding   *base64.Encoding
	version    uint32 // for the prefix vault:vN:; 0: there is none
	keyVersion bool   // the member key_version repeats it
	valid      bool   // without a value and a failure
	failure    string
	reference  string
}

// results are the data of an answer: one result, or those of a batch.
type results struct {
	all   []result
	batch bool
}

// members appends the result's members, without braces.
func (r *result) members(b []byte) []byte {
	switch {
	case r.failure != "":
		return appendString(append(b, `"error":`...), r.failure)
	case r.name == "":
		return strconv.AppendBool(append(b, `"valid":`...), r.valid)
	}
	b = append(append(append(b, '"'), r.name...), `":"`...)
	if r.version != 0 {
		b = append(strconv.AppendUint(append(b, versionPrefix...), uint64(r.version), 10), ':')
	}
	b = append(r.encoding.AppendEncode(b, r.value), '"')
	if r.keyVersion {
		b = strconv.AppendUint(append(b, `,"key_version":`...), uint64(r.version), 10)
	}
	return b
}

func appendString(b []byte, s string) []byte {
	if s == "" {
		return append(b, `""`...)
	}
	quoted, _ := json.Marshal(s) // a string always can be
	return append(b, quoted...)
}

// write answers with the results as the data of an envelope that has all other members.
func (rs results) write(w http.ResponseWriter, code int, envelope object) {
	const around = 80                 // what a result takes beside its value
	rest, _ := json.Marshal(envelope) // of strings, numbers and nil
	size := len(rest) + around
	for i := range rs.all {
		size += std.EncodedLen(len(rs.all[i].value)) + around
	}
	b := append(make([]byte, 0, size), `{"data":{`...)
	if rs.batch {
		b = append(b, `"batch_results":[`...)
		for i := range rs.all {
			b = rs.all[i].members(append(b, '{'))
			b = append(appendString(append(b, `,"reference":`...), rs.all[i].reference), "},"...)
		}
		b[len(b)-1] = ']'
	} else {
		b = rs.all[0].members(b)
	}
	b = append(append(append(b, "},"...), rest[1:]...), '\n')
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	writeHeader(w, code)
	_, _ = w.Write(b) // a client that went away reads nothing
}
