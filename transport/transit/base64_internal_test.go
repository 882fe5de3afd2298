package transit

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// likeStandard compares both directions with encoding/base64.
func likeStandard(t *testing.T, text string) {
	t.Helper()
	if string(appendBase64(std, []byte("v1:"), []byte(text))) != "v1:"+std.EncodeToString([]byte(text)) {
		t.Fatalf("%q is encoded differently", text)
	}
	want, wantErr := std.DecodeString(text)
	if got, err := decodeBase64(std, text); (err == nil) != (wantErr == nil) || (err == nil && string(got) != string(want)) {
		t.Fatalf("%q is decoded to %x (%v), want %x (%v)", text, got, err, want, wantErr)
	}
}

func TestBulkBase64IsStandard(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	data := make([]byte, 2*leastBulk)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	for n := range len(data) {
		likeStandard(t, string(data[:n]))
		likeStandard(t, std.EncodeToString(data[:n]))
	}
	text := std.EncodeToString(data[:leastBulk])
	for at := range len(text) {
		likeStandard(t, text[:at]+"\r\n"+text[at:])
		for c := range 256 {
			likeStandard(t, text[:at]+string([]byte{byte(c)})+text[at+1:])
		}
	}
}

func FuzzBase64(f *testing.F) {
	f.Add("+/+/\n", "QQ==")
	f.Fuzz(func(t *testing.T, head, tail string) { likeStandard(t, head+strings.Repeat("A", leastBulk)+tail) })
}

func TestNoItemStaysInAPooledList(t *testing.T) {
	var room spare[string]
	first, second := append(room.take(1), "first"), append(room.take(1), "second")
	if first[0] != "first" || second[0] != "second" {
		t.Errorf("two lists of one request share their memory: %q, %q", first, second)
	}
	if room.release(); first[0] != "" {
		t.Errorf("the released list has %q", first)
	}
	if next := append(room.take(1), "next"); &next[0] != &first[0] {
		t.Error("the memory is not reused")
	}
}

// keepingWriter keeps the buffer that it was given.
type keepingWriter struct {
	*httptest.ResponseRecorder
	given []byte
}

func (w *keepingWriter) Write(p []byte) (int, error) {
	w.given = p
	return w.ResponseRecorder.Write(p)
}

func TestNoAnswerStaysInAPooledBuffer(t *testing.T) {
	w := &keepingWriter{ResponseRecorder: httptest.NewRecorder()}
	results{all: []result{{member: plaintextMember, value: []byte("secret"), encoding: std}}}.write(w, http.StatusOK, reply{})
	if text := std.EncodeToString([]byte("secret")); !strings.Contains(w.Body.String(), text) || strings.Contains(string(w.given), text) {
		t.Errorf("the answer is %q, and the buffer has %q", w.Body, w.given)
	}
}
