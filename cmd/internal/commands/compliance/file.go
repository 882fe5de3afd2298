package compliance

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"math/big"
	"strings"
	"sync"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// maxFileBytes bounds a report. Those of the built-in profiles have some 100 KiB.
const maxFileBytes = 64 << 20

// signed is the JSON file. The page is made of it, and carries it.
type signed struct {
	Report    Report `json:"report"`
	Signature []byte `json:"signature"`
}

func encode(v any) ([]byte, error) {
	text, err := json.MarshalIndent(v, "", "  ")
	return append(text, '\n'), err
}

// sum names a report, in both of its files and on paper.
func (r Report) sum() (string, error) {
	text, err := encode(r)
	return digest(text), err
}

// message begins with the format, because the same key signs handshakes and approvals.
func (r Report) message() ([]byte, error) {
	sum, err := r.sum()
	return []byte(format + "\n" + sum + "\n"), err
}

// sign makes Ed25519, or ECDSA over SHA-512 as r and s in the curve's size. Anybody can turn (r, s) into (r, -s), so only the smaller s counts: else a changed file would verify.
func sign(r Report, key crypto.PrivateKey) (signed, error) {
	message, err := r.message()
	if err != nil {
		return signed{}, err
	}
	switch key := key.(type) {
	case ed25519.PrivateKey:
		return signed{r, ed25519.Sign(key, message)}, nil
	case *ecdsa.PrivateKey:
		hash, order := sha512.Sum512(message), key.Params().N
		x, y, err := ecdsa.Sign(rand.Reader, key, hash[:])
		if err != nil {
			return signed{}, err
		}
		if other := new(big.Int).Sub(order, y); other.Cmp(y) < 0 {
			y = other
		}
		size := (order.BitLen() + 7) / 8
		return signed{r, append(x.FillBytes(make([]byte, size)), y.FillBytes(make([]byte, size))...)}, nil
	}
	return signed{}, fmt.Errorf("a key of type %T cannot sign reports", key)
}

// intact reports whether the maker's key has signed the report.
func (s signed) intact() bool {
	message, err := s.Report.message()
	if err != nil {
		return false
	}
	public, err := x509.ParsePKIXPublicKey(s.Report.Maker.Key)
	if err != nil {
		return false
	}
	switch key := public.(type) {
	case ed25519.PublicKey:
		return ed25519.Verify(key, message, s.Signature)
	case *ecdsa.PublicKey:
		hash, order := sha512.Sum512(message), key.Params().N
		size := (order.BitLen() + 7) / 8
		if len(s.Signature) != 2*size {
			return false
		}
		x, y := new(big.Int).SetBytes(s.Signature[:size]), new(big.Int).SetBytes(s.Signature[size:])
		return y.Cmp(new(big.Int).Rsh(order, 1)) <= 0 && ecdsa.Verify(key, hash[:], x, y)
	}
	return false
}

//go:embed page1.html
var pageText string

var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"time": plain.Time,
	}).Parse(pageText))
})

// The page ends with the signed file, in a comment.
const (
	carriedFrom = "<!-- the signed report, in base64\n"
	carriedTo   = "\n-->\n"
)

// page is a function of the signed file alone. Verifying makes it again, so it cannot show anything else.
func (s signed) page() ([]byte, error) {
	file, err := encode(s)
	if err != nil {
		return nil, err
	}
	sum, err := s.Report.sum()
	if err != nil {
		return nil, err
	}
	var b strings.Builder
	err = pageTemplate().Execute(&b, struct {
		Report
		Sum     string
		Summary []count
	}{s.Report, sum, s.Report.summary()})
	return []byte(strings.Map(visible, b.String()) + carriedFrom + base64.StdEncoding.EncodeToString(file) + carriedTo), err
}

// visible replaces what could turn or hide the text around it. The list is fixed, and not Unicode's of the day: a page must come out the same in ten years.
func visible(r rune) rune {
	if r < ' ' && r != '\n' || 0x7f <= r && r < 0xa0 || r == 0x61c || 0x200b <= r && r <= 0x200f || 0x2028 <= r && r <= 0x202e || 0x2060 <= r && r <= 0x206f || r == 0xfeff {
		return '\ufffd'
	}
	return r
}

var errChanged = errors.New("the file was changed after it was written")

// decode reads either file. It accepts only the bytes that would be written of what it read: no second member of a name, no unknown one, no added style.
func decode(text []byte) (s signed, err error) {
	if len(text) > maxFileBytes {
		return s, fmt.Errorf("the file is larger than %d MiB", maxFileBytes>>20)
	}
	file, write := text, func(s signed) ([]byte, error) { return encode(s) }
	if at := bytes.LastIndex(text, []byte(carriedFrom)); at >= 0 {
		write = signed.page
		if file, err = base64.StdEncoding.DecodeString(strings.TrimSuffix(string(text[at+len(carriedFrom):]), carriedTo)); err != nil {
			return s, errChanged
		}
	}
	if json.Unmarshal(file, &s) != nil || s.Report.Format != format {
		if err := release.CheckMagic(nil, "the report has format", s.Report.Format, format); err != nil {
			return s, err
		}
		return s, errors.New(`the file is not what "conclave report compliance" writes`)
	}
	if !s.intact() { // before a page is made of a stranger's bytes
		return s, errors.New("the report was changed after it was signed")
	}
	if again, err := write(s); err != nil || !bytes.Equal(again, text) {
		return s, errChanged
	}
	return s, nil
}
