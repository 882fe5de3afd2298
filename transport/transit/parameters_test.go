package transit_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// documented are the parameters in OpenBao's API documentation of the transit engine, by the headings of our page.
var documented = map[string]string{
	"Create key": "name convergent_encryption derived exportable allow_plaintext_backup type key_size auto_rotate_period parameter_set",
	"Import key": "name ciphertext hash_function type public_key allow_rotation derived context exportable allow_plaintext_backup " +
		"auto_rotate_period",
	"Import key version": "name ciphertext hash_function public_key version",
	"Read key":           "name",
	"List keys":          "after limit",
	"Delete key":         "name",
	"Update key configuration": "min_decryption_version min_encryption_version deletion_allowed exportable allow_plaintext_backup " +
		"auto_rotate_period",
	"Rotate key":              "name",
	"Soft delete and restore": "name",
	"Securely export key":     "destination source version",
	"Export key":              "key_type name version format",
	"Keys configuration":      "disable_upsert",
	"Encrypt data": "name plaintext associated_data context key_version nonce reference batch_input type convergent_encryption " +
		"partial_failure_response_code",
	"Decrypt data":          "name ciphertext associated_data context nonce reference batch_input partial_failure_response_code",
	"Rewrap data":           "name ciphertext context key_version nonce reference batch_input",
	"Generate data key":     "type name associated_data context nonce bits",
	"Generate random bytes": "bytes format source",
	"Hash data":             "algorithm input format",
	"Generate HMAC":         "name key_version algorithm input reference batch_input",
	"Sign data": "name key_version hash_algorithm input reference batch_input context prehashed signature_algorithm " +
		"marshaling_algorithm salt_length",
	"Verify signed data": "name hash_algorithm input signature hmac reference batch_input context prehashed signature_algorithm " +
		"marshaling_algorithm salt_length",
	"Backup and restore":    "name backup force",
	"Trim key":              "min_available_version",
	"Configure cache":       "size",
	"Sign CSR":              "name version csr",
	"Set certificate chain": "name version certificate_chain",
}

// row is one of the page's tables.
type row struct {
	section, request, code, result string
	parameters, says               []string
}

func parameterRows(t *testing.T) (rows []row) {
	page, err := os.ReadFile("../../docs/reference/vault-parameters.md")
	if err != nil {
		t.Fatal(err)
	}
	spans := func(cell string) (all []string) {
		for _, m := range regexp.MustCompile("`([^`]*)`").FindAllStringSubmatch(cell, -1) {
			all = append(all, m[1])
		}
		return all
	}
	section := ""
	for line := range strings.Lines(string(page)) {
		if title, is := strings.CutPrefix(line, "## "); is {
			section = strings.TrimSpace(title)
		}
		if cells := strings.Split(line, "|"); section != "" && len(cells) > 1 && cells[1] != " parameter " && cells[1] != "---" {
			if len(cells) != 6 || len(spans(cells[2])) != 1 {
				t.Fatalf("this row cannot be read: %s", line)
			}
			result := strings.Trim(strings.Fields(cells[4])[0], ":;,")
			rows = append(rows, row{section, spans(cells[2])[0], strings.Fields(cells[3])[0], result, spans(cells[1]), spans(cells[3])})
		}
	}
	return rows
}

func TestThePageHasEveryParameter(t *testing.T) {
	rows := parameterRows(t)
	for section, names := range documented {
		for name := range strings.FieldsSeq(names) {
			if !slices.ContainsFunc(rows, func(r row) bool { return r.section == section && slices.Contains(r.parameters, name) }) {
				t.Errorf("%s has no row for %s", section, name)
			}
		}
	}
	for _, r := range rows {
		if r.result != "same" && (r.result != "differs" || r.code >= "300") && (r.result != "refused" || r.code != "400" || r.says == nil) {
			t.Errorf("%s: the result %q does not fit the answer %s %q", r.request, r.result, r.code, r.says)
		}
	}
}

// wrapped is a secret as an import takes it.
func (w *world) wrapped(who string, secret []byte) string {
	w.t.Helper()
	block, _ := pem.Decode([]byte(w.expect(200, "", who, "GET", "transit/wrapping_key", "")["public_key"].(string)))
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	w.must(nil, err)
	wrapped, err := keywrap.WrapRSA(public.(*rsa.PublicKey), secret)
	w.must(nil, err)
	return base64.StdEncoding.EncodeToString(wrapped)
}

func TestThePageOnParameters(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w, latest := start(t), map[string]string{}
	value := func(name string) string {
		switch name {
		case "wrapped":
			return w.wrapped("owner", []byte(rand.Text()+"padded"))
		case "public":
			der, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
			w.must(nil, err)
			return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), "\n", `\n`)
		}
		return latest[name]
	}
	for _, r := range parameterRows(t) {
		request := append(strings.SplitN(r.request, " ", 3), "")
		code, text := w.call("owner", request[0], "transit/"+request[1], os.Expand(request[2], value))
		missing := slices.ContainsFunc(r.says, func(part string) bool { return !strings.Contains(text, os.Expand(part, value)) })
		if fmt.Sprint(code) != r.code || missing || strings.Contains(text, "unrecognized") && r.code < "300" {
			t.Errorf("%s\nthe page says %s %q, and the answer is %d %s", r.request, r.code, r.says, code, text)
		}
		for name, v := range dataOf(text) {
			latest[name] = fmt.Sprint(v)
		}
	}
}
