package transit_test

import (
	"context"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/transit"
)

// recording is an API that notes the methods that are called. If it is older, it ignores the checks of a request as such a node would.
type recording struct {
	grpc.ClientConnInterface
	older   bool
	methods []string
}

// Invoke implements grpc.ClientConnInterface, whose signature needs any.
func (r *recording) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	r.methods = append(r.methods, path.Base(method))
	request := proto.Clone(args.(proto.Message)).ProtoReflect()
	if checks := request.Descriptor().Fields().ByName("checks"); r.older && checks != nil {
		request.Clear(checks)
	}
	return r.ClientConnInterface.Invoke(ctx, method, request.Interface(), reply)
}

func TestASmallRequestCarriesItsChecks(t *testing.T) {
	t.Parallel()
	w := start(t)
	for name, settings := range map[string]string{"aes": "", "mac": `{"type":"hmac"}`, "ed": `{"type":"ed25519"}`} {
		w.expect(200, "", "owner", "POST", "shop/transit/keys/"+name, settings)
	}
	const input = `{"input":"aGk="}`
	encrypted := w.expect(200, "", "owner", "POST", "shop/transit/encrypt/aes", `{"plaintext":"aGk="}`)
	stored := `{"ciphertext":"` + encrypted["ciphertext"].(string) + `"}`
	requests := []struct{ method, path, body, calls string }{
		{"PUT", "encrypt/aes", `{"plaintext":"aGk="}`, "Encrypt"},
		{"PUT", "encrypt/aes", `{"batch_input":[{"plaintext":"aGk="}]}`, "GetKey Batch"},
		{"PUT", "decrypt/aes", stored, "Decrypt"},
		{"PUT", "rewrap/aes", stored, "Rewrap"},
		{"PUT", "datakey/wrapped/aes", "", "GenerateDataKey"},
		{"PUT", "hmac/mac", input, "Mac"},
		{"PUT", "sign/ed", input, "GetKey Sign"},
		{"GET", "keys/ed", "", "GetKey"},
	}
	wantAll := func(older bool, code int, says string) {
		t.Helper()
		for _, r := range requests {
			api, answer := &recording{ClientConnInterface: w.admin, older: older}, httptest.NewRecorder()
			request := httptest.NewRequestWithContext(t.Context(), r.method, transit.Prefix+"shop/transit/"+r.path, strings.NewReader(r.body))
			transit.New(api, nil, nil).ServeHTTP(answer, request)
			calls := strings.Join(api.methods, " ")
			if answer.Code != code || !strings.Contains(answer.Body.String(), says) || (code == 200 && calls != r.calls) {
				t.Errorf("%s %s calls %s, and gets %d %s", r.path, r.body, calls, answer.Code, answer.Body)
			}
		}
	}
	wantAll(false, 200, `"data"`)
	w.expect(204, "", "owner", "DELETE", "sys/mounts/shop/transit", "")
	wantAll(false, 404, "the mount shop/transit/ is disabled")
	wantAll(true, 400, "upgrade the nodes")
	w.expect(404, "is disabled", "owner", "POST", "shop/transit/encrypt/new", `{"plaintext":"aGk="}`)
	w.expect(404, "is disabled", "owner", "POST", "shop/transit/encrypt/aes", `{"plaintext":"not base64"}`)
}

// Otherwise a first trial with a new key would pass, and give a ciphertext that the same agent refuses to decrypt.
func TestAnOlderNodeFailsAnEncryptionThatCreatesItsKey(t *testing.T) {
	t.Parallel()
	w, answer := start(t), httptest.NewRecorder()
	body := strings.NewReader(`{"plaintext":"aGk="}`)
	request := httptest.NewRequestWithContext(t.Context(), "PUT", transit.Prefix+"transit/encrypt/new", body)
	transit.New(&recording{ClientConnInterface: w.admin, older: true}, nil, nil).ServeHTTP(answer, request)
	if answer.Code != 400 || !strings.Contains(answer.Body.String(), "upgrade the nodes") {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func TestADecryptionWithoutItsContextNamesTheCause(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "POST", "transit/keys/k", `{"derived":true}`)
	encrypted := w.expect(200, "", "owner", "POST", "transit/encrypt/k", `{"plaintext":"aGk=","context":"YQ=="}`)
	stored := `{"ciphertext":"` + encrypted["ciphertext"].(string) + `"`
	w.expect(400, "missing 'context'", "owner", "POST", "transit/decrypt/k", stored+"}")
	w.expect(400, "missing 'context'", "owner", "POST", "transit/rewrap/k", stored+"}")
	w.expect(400, "does not verify", "owner", "POST", "transit/decrypt/k", stored+`,"context":"Yg=="}`)
}
