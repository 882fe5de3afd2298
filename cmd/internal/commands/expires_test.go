package commands_test

import (
	"encoding/binary"
	"encoding/hex"
	"os"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// expires DURATION FILE… sets the expiration of the Tron transactions in a script's files to that long from now.
func expires(ts *testscript.TestScript, _ bool, args []string) {
	const written = "e0fcb2f4ac34"
	d, err := time.ParseDuration(args[0])
	ts.Check(err)
	at := hex.EncodeToString(binary.AppendUvarint(nil, uint64(time.Now().Add(d).UnixMilli())))
	for _, name := range args[1:] {
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(strings.Replace(ts.ReadFile(name), written, at, 1)), 0o600))
	}
}
