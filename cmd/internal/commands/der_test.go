package commands_test

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"path/filepath"

	"github.com/rogpeppe/go-internal/testscript"
)

// strictDER requires that each file that matches a pattern is PKCS #8 in DER, with nothing after it.
func strictDER(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: der PATTERN")
	}
	paths, err := filepath.Glob(ts.MkAbs(args[0]))
	if ts.Check(err); len(paths) == 0 {
		ts.Fatalf("no file matches %s", args[0])
	}
	for _, path := range paths {
		var key struct {
			Version   int
			Algorithm pkix.AlgorithmIdentifier
			Private   []byte
		}
		file := ts.ReadFile(path)
		_, err := asn1.Unmarshal([]byte(file), &key)
		ts.Check(err)
		if again, err := asn1.Marshal(key); err != nil || string(again) != file {
			ts.Fatalf("%s is not in DER: %v", path, err)
		}
	}
}
