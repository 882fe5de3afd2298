package transit

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

var plainBodies = []string{
	`{"plaintext":"aGVsbG8="}`, " {\r\n\t\"a\" : true , \"b\":false,\"c\":0,\"d\":1200,\"a\":\"\"}\n",
	`{"batch_input":[{"plaintext":"AA==","key_version":2},{"plaintext":"","plaintext":"x y~"}],"type":"aes256-gcm96"}`,
}

func TestUsualBodiesArePlain(t *testing.T) {
	for _, body := range plainBodies {
		if _, ok := readPlain(body, new(scratch)); !ok {
			t.Errorf("%s is left to encoding/json", body)
		}
	}
}

// FuzzPlainJSON: whatever readPlain accepts, encoding/json accepts too, with the same values.
func FuzzPlainJSON(f *testing.F) {
	for _, body := range append(plainBodies, `{"a":01}`, `{"a":1.5}`, `{"a":"\""}`, "{\"a\":\"0123456\n89\"}", "{\"a\":\"012345678\xff\"}",
		`{"a":truex}`, `{"a":1,}`, `{"a":1}{`, "{\"a\":1}\x00", `{"batch_input":[{"a":1},]}`, `{"batch_input":[{}]}`, `{"a":null}`) {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		got, ok := readPlain(body, new(scratch))
		if !ok {
			return
		}
		if items, isBatch := got["batch_input"].(plainItems); isBatch {
			var list []any // as encoding/json has one
			for _, item := range items {
				values := map[string]any{}
				for _, f := range item.fields {
					values[f.name] = item.field(f.name).value()
				}
				list = append(list, values)
			}
			got["batch_input"] = list
		}
		var want map[string]any
		decoder := json.NewDecoder(strings.NewReader(body))
		decoder.UseNumber()
		if err := decoder.Decode(&want); err != nil || !json.Valid([]byte(body)) || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is read as %v, but encoding/json has %v, %v", body, got, want, err)
		}
	})
}
