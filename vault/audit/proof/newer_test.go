package proof_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

func TestFilesOfANewerRelease(t *testing.T) {
	b := newBook(t, 4)
	edit := func(file []byte, pairs ...string) []byte {
		return []byte(strings.NewReplacer(pairs...).Replace(string(file)))
	}
	later := slices.Concat([]byte{2}, b.records[0][1:])
	laterEvent := []string{
		base64.StdEncoding.EncodeToString(b.records[0]), base64.StdEncoding.EncodeToString(later),
		tlog.RecordHash(b.records[0]).String(), tlog.RecordHash(later).String(),
	}
	for what, file := range map[string][]byte{
		"an export":                  edit(b.export(), "lifecycle log 1", "lifecycle log 2"),
		"an export with a new field": edit(b.export(), `lifecycle log 1"`, `lifecycle log 2","witnesses":[]`),
		"a proof":                    edit(b.prove("k0"), "key proof 1", "key proof 2"),
		"an event in an export":      edit(b.export(), laterEvent...),
		"an event in a proof":        edit(b.prove("k0"), laterEvent...),
		"an event with a new field":  edit(edit(b.export(), laterEvent...), `{"index":1,`, `{"origin":"x","index":1,`),
	} {
		_, err := proof.Verify(bytes.NewReader(file), "", b.trust())
		releasetest.Refused(t, what, err, nil)
		if found := new(proof.Finding); !errors.As(err, &found) { // scripts read it as "ok": false
			t.Errorf("%s gives no finding: %v", what, err)
		}
	}
	_, err := proof.Claimed(strings.Replace(b.sign(4), "\n\n", "\nan extension\n\n", 1))
	releasetest.Refused(t, "a checkpoint with an extension line", err, proof.ErrCheckpoint)
}
