package webhook

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/conclave-vault/conclave/internal/quote"
)

const (
	// maxReason is how many characters of an answer are shown, so that the advice after them still fits into the node's status.
	maxReason = 200
	// fragment is the shortest part of a secret that is redacted. Receivers shorten and escape what they repeat.
	fragment = 6
)

// secrets returns the parts of a request that must not appear in an error.
func (s *Sink) secrets(to *url.URL, header http.Header) []string {
	token := header.Get(cmp.Or(s.Format.tokenHeader, "Authorization"))
	if _, credential, ok := strings.Cut(token, " "); ok {
		token = credential
	}
	all := []string{token}
	if decoded, err := base64.StdEncoding.DecodeString(token); err == nil { // Basic and ApiKey encode NAME:SECRET
		_, password, _ := strings.Cut(string(decoded), ":")
		all = append(all, password)
	}
	if s.URLFile != "" {
		query, _ := url.QueryUnescape(to.RawQuery)
		all = append(all, strings.Trim(to.Path, "/"), strings.Trim(to.EscapedPath(), "/"), to.RawQuery, query)
	}
	return all
}

// excerpt returns the start of a receiver's text as one printable line, without any fragment of the secrets.
func excerpt(text string, secrets []string) string {
	text = text[:min(len(text), 8*maxReason)]
	hidden := make([]bool, len(text))
	for _, secret := range secrets {
		n := min(fragment, len(secret))
		for i := 0; i+n <= len(text); i++ {
			if strings.Contains(secret, text[i:i+n]) {
				for j := range n {
					hidden[i+j] = true
				}
			}
		}
	}
	var shown strings.Builder
	for i := range hidden {
		if !hidden[i] {
			shown.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			shown.WriteString("[redacted]")
		}
	}
	return fmt.Sprintf("%.*s", maxReason, quote.Line(strings.ToValidUTF8(shown.String(), "?")))
}
