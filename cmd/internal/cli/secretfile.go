package cli

import (
	"bytes"
	"io"
	"os"
	"slices"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// privatePEM finds a key anywhere in a file: tools write parameters, attributes or a chain before it.
var privatePEM = lazyregexp.New(`(BEGIN|END) [A-Z0-9 ]*PRIVATE KEY`)

// secretMarks stand in the first 64 bytes of files with secrets.
var secretMarks = []string{
	`"conclave_identity"`, "BEGIN AGE ENCRYPTED", "PuTTY-User-Key-File", softfile.Magic,
	"\xfe\xed\xfe\xed", "\xce\xce\xce\xce", // Java's JKS and JCEKS
	"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d", // PBES2 (RFC 8018): an encrypted key in DER
}

// MayReplace refuses an output file that holds a secret. It must not learn to refuse more: decrypt can write any content, including the
// command's own credentials, and scripts rely on replacing every file that a release has let them replace.
func MayReplace(path string) error {
	if holdsSecret(path) {
		return BadArgument(path+" holds a private key, a custodian's identity, a token or a backup, and is not overwritten",
			"another --out, or remove the file")
	}
	return nil
}

// holdsSecret reports whether a file looks like one that nobody can make again. A raw secret, or a PIN, cannot be told from other bytes.
func holdsSecret(path string) bool {
	if info, err := os.Stat(path); err != nil || !wholefile.IsFile(info) {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, MaxPEM))
	text := textfile.Unmarked(start)
	defer clear(start)
	defer clear(text)
	head := text[:min(len(text), 64)]
	backup := bytes.HasPrefix(head, []byte("PK")) && bytes.Contains(head, []byte("manifest.json"))
	return backup || isPrivateKey(start) || warrant.LooksLikeToken(string(head)) ||
		slices.ContainsFunc(secretMarks, func(mark string) bool { return bytes.Contains(head, []byte(mark)) })
}

// NotPrivate refuses a file that is about to be sent and has a private key in it.
func NotPrivate(path string, file []byte, instead string) error {
	if isPrivateKey(file) {
		return BadArgument(path+" holds a private key, which is not sent", instead)
	}
	return nil
}

func isPrivateKey(file []byte) bool {
	text := bytes.ReplaceAll(file, []byte{0}, nil) // also in UTF-16
	defer clear(text)
	return PrivateDER(file) || privatePEM.Match(text)
}

// PrivateDER reports whether a file begins like PKCS #8, PKCS #1, SEC 1 or PKCS #12: a sequence whose first member is a version up to 3.
// No certificate, request or signature begins so.
func PrivateDER(head []byte) bool {
	if len(head) < 8 || head[0] != 0x30 || head[1] > 0x82 {
		return false
	}
	first := head[2+max(0, int(head[1])-0x80):]
	return first[0] == 2 && first[1] == 1 && first[2] <= 3
}
