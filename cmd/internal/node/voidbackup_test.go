package node

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/note"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// resigned returns a copy of a node's backup with one text of its manifest replaced, as if that node had written it so.
func (w *world) resigned(p *process, saved, old, replacement string) (path string) {
	w.t.Helper()
	in, err := zip.OpenReader(saved)
	w.must(err)
	signer, err := proof.NewSigner(proof.KeyName(w.clusterID(), string(p.id)), p.token.Identity())
	w.must(err)
	var file bytes.Buffer
	out, sums := zip.NewWriter(&file), ""
	for i, member := range in.File {
		r, err := member.Open()
		w.must(err)
		content, err := io.ReadAll(r)
		w.must(err)
		switch i {
		case 0:
			content = bytes.Replace(content, []byte(old), []byte(replacement), 1)
		case len(in.File) - 1:
			content, err = note.Sign(&note.Note{Text: sums}, signer)
			w.must(err)
		}
		sums += fmt.Sprintf("%x  %s\n", sha256.Sum256(content), member.Name)
		to, err := out.CreateHeader(&zip.FileHeader{Name: member.Name, Method: member.Method})
		w.must(err)
		_, err = to.Write(content)
		w.must(err)
	}
	path = filepath.Join(w.t.TempDir(), "void.backup")
	w.must(errors.Join(in.Close(), out.Close()))
	w.must(os.WriteFile(path, file.Bytes(), 0o600))
	return path
}

// restoreWaiving makes a request with or without the waiver, and finishes the restore with or without the flag.
func (w *world) restoreWaiving(saved string, asks, finishes bool) (q epoch.Request, warned bool, _ error) {
	w.t.Helper()
	cfg := w.spare()
	defer func() { w.must(os.RemoveAll(cfg.DataDir)) }()
	r, err := recovery.Open(cfg, saved, nil, func(e recovery.Event) { warned = warned || e == recovery.DigestWaived{} })
	w.must(err)
	defer func() { w.must(r.Close()) }()
	r.WaiveDigest = asks
	q, err = r.Request(w.ctx(), "all burned", true, false, filepath.Join(w.t.TempDir(), "request"))
	w.must(err)
	r.WaiveDigest = finishes
	err = w.restore(r, w.answerFiles(q))
	return q, warned, err
}

func TestAVoidBackupOpensOnlyWithTheCustodiansWaiver(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		saved, _ := w.save(first)
		f, err := backup.Open(saved)
		w.must(err)
		m := f.Manifest()
		w.must(f.Close())
		void := w.resigned(first, saved, fmt.Sprintf("%x", m.Digest), strings.Repeat("7", 64))

		q, _, err := w.restoreWaiving(void, false, false)
		if err == nil || !strings.Contains(err.Error(), "do not have the digest") || strings.Contains(q.Describe(), "may be wrong") {
			t.Errorf("without the flag: %v, after the request:\n%s", err, q.Describe())
		}
		if _, _, err := w.restoreWaiving(void, false, true); err == nil || !strings.Contains(err.Error(), "make a new request") {
			t.Errorf("with the flag only after the custodians have answered: %v", err)
		}
		q, warned, err := w.restoreWaiving(void, true, true)
		lacks := func(words string) bool { return !strings.Contains(q.Describe(), words) }
		if err != nil || !warned || slices.ContainsFunc([]string{"any record in it may be wrong", "another node's backup"}, lacks) {
			t.Errorf("with the flag: %v, warned: %t, after the request:\n%s", err, warned, q.Describe())
		}

		index := `"index": %d`
		otherIndex := w.resigned(first, saved, fmt.Sprintf(index, m.Index), fmt.Sprintf(index, m.Index+1))
		if _, _, err := w.restoreWaiving(otherIndex, true, true); err == nil || !strings.Contains(err.Error(), "not the one that its manifest") {
			t.Errorf("the flag waives more than the digest: %v", err)
		}
	})
}
