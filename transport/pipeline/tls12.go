package pipeline

import "crypto/tls"

// allowTLS12 makes a TLS server accept TLS 1.2 too, but only with cipher suites that have forward secrecy and AEAD. Clients that offer
// TLS 1.3 still get TLS 1.3.
func allowTLS12(config *tls.Config) {
	config.MinVersion = tls.VersionTLS12
	config.CipherSuites = []uint16{ // only ECDSA suites are needed, because a node's key is always ECDSA P-256
		tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	}
	current := config.GetCertificate
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		shared, err := current(hello)
		if shared == nil {
			return nil, err
		}
		// The node's key signs only SHA-256 digests. In TLS 1.2 the client's preference would select the hash, so allow no other hash.
		certificate := *shared
		certificate.SupportedSignatureAlgorithms = []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}
		return &certificate, nil
	}
}
