package textfile

import (
	"crypto"
	"crypto/pbkdf2"
	_ "crypto/sha1" // SHA-1 is PBKDF2's default hash in RFC 8018
	_ "crypto/sha256"
	_ "crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"sync"

	"github.com/youmark/pkcs8"
)

// maxIterations limits PBKDF2 to a few seconds of work. Without it, a damaged iteration count in a key file could take days. The limit is
// far above the counts that real tools write.
const maxIterations = 20_000_000

// pbkdf2Parameters holds the PBKDF2 parameters of RFC 8018 appendix A.2. It replaces the pkcs8 library's own type, which does not support
// the optional key length, SHA-384 or SHA-512.
type pbkdf2Parameters struct {
	Salt       []byte
	Iterations int
	KeyLength  int                      `asn1:"optional"`
	PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
}

var prfHashes = map[string]crypto.Hash{
	"": crypto.SHA1, "1.2.840.113549.2.7": crypto.SHA1, "1.2.840.113549.2.8": crypto.SHA224, "1.2.840.113549.2.9": crypto.SHA256,
	"1.2.840.113549.2.10": crypto.SHA384, "1.2.840.113549.2.11": crypto.SHA512,
}

// DeriveKey implements pkcs8.KDFParameters.
func (p pbkdf2Parameters) DeriveKey(password []byte, size int) ([]byte, error) {
	hash, known := prfHashes[p.PRF.Algorithm.String()]
	if !known {
		return nil, fmt.Errorf("PBKDF2 with the function %s", p.PRF.Algorithm)
	}
	if p.Iterations > maxIterations {
		return nil, fmt.Errorf("PBKDF2 with more than %d iterations", maxIterations)
	}
	return pbkdf2.Key(hash.New, string(password), p.Salt, p.Iterations, size)
}

var registerPBKDF2 = sync.OnceFunc(func() {
	pkcs8.RegisterKDF(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}, func() pkcs8.KDFParameters { return new(pbkdf2Parameters) })
})
