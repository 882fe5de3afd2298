package transit

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPublicBase64IsStandard(t *testing.T) {
	data := make([]byte, 1<<17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	for n := range 30 {
		for _, part := range [][]byte{data[:n], data[n:]} {
			if string(appendPublicBase64([]byte("v1:"), part)) != "v1:"+std.EncodeToString(part) {
				t.Fatalf("%d bytes are encoded differently", len(part))
			}
		}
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
	results{all: []result{{member: plaintextMember, value: []byte("secret"), encoding: std}}}.write(w, http.StatusOK, object{"lease_id": ""})
	if text := std.EncodeToString([]byte("secret")); !strings.Contains(w.Body.String(), text) || strings.Contains(string(w.given), text) {
		t.Errorf("the answer is %q, and the buffer has %q", w.Body, w.given)
	}
}
