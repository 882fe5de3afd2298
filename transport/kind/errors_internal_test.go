package kind

import "testing"

func TestRefusesCertificate(t *testing.T) {
	for text, want := range map[string]bool{
		"remote error: tls: bad certificate":                true,
		"x509: certificate signed by unknown authority":     true,
		"remote error: tls: protocol version not supported": false,
		"connect: connection refused":                       false,
	} {
		if got := refusesCertificate(text); got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}
