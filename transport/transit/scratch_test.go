package transit_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"testing"
)

// Large requests reuse each other's memory, also after one that failed or created the key.
func TestConcurrentLargeMessagesStayApart(t *testing.T) {
	shared := start(t)
	for caller := range 4 {
		t.Run(fmt.Sprint(caller), func(t *testing.T) {
			t.Parallel()
			w, key := &world{Cluster: shared.Cluster, callers: shared.callers, t: t}, fmt.Sprint("large", caller)
			for i := range 10 {
				text := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{byte(caller), byte(i)}, 20_000-101*i))
				sealed := w.expect(200, "", "owner", "PUT", "transit/encrypt/"+key, `{"plaintext":"`+text+`"}`)
				w.expect(400, "not base64", "owner", "PUT", "transit/encrypt/"+key, `{"plaintext":"`+text+`!"}`)
				opened := w.expect(200, "", "owner", "PUT", "transit/decrypt/"+key, fmt.Sprintf(`{"ciphertext":%q}`, sealed["ciphertext"]))
				if opened["plaintext"] != text {
					t.Fatalf("message %d has changed", i)
				}
			}
		})
	}
}
