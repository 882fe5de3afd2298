package credentials

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// maxAddressesBytes is enough for the 64 addresses that a client takes, also in UTF-16.
const maxAddressesBytes = 64 << 10

func filesAt(prefix string) Files {
	return Files{Key: prefix + ".key", Certificate: prefix + ".crt", CA: filepath.Join(filepath.Dir(prefix), "ca.crt")}
}

// addressesFile has the addresses of the cluster that issued the pair, one on each line.
func (f Files) addressesFile() string { return strings.TrimSuffix(f.Certificate, ".crt") + ".addr" }

func (f Files) writeAddresses(addresses []string) error {
	return wholefile.Publish(f.addressesFile(), []byte(strings.Join(addresses, "\n")+"\n"))
}

func (f Files) readAddresses() ([]string, error) {
	text, err := openStored.Read(f.addressesFile(), maxAddressesBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, cli.BadArgument(f.addressesFile()+" is missing, so the cluster's addresses are not known", "add --addr HOST:PORT")
	} else if err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	return strings.Fields(strings.ReplaceAll(string(textfile.Unmarked(text)), ",", " ")), nil
}

// pairsIn returns the certificates of a folder that have a key beside them.
func pairsIn(folder string) (pairs []Files, _ error) {
	entries, err := os.ReadDir(folder)
	for _, entry := range entries {
		// An archive from macOS adds a hidden file of the same name for each file.
		if name, is := strings.CutSuffix(entry.Name(), ".crt"); is && !strings.HasPrefix(name, "._") {
			pair := filesAt(filepath.Join(folder, name))
			if _, err := os.Lstat(pair.Key); err == nil {
				pairs = append(pairs, pair)
			}
		}
	}
	return pairs, err
}

// issuedFiles finds the files that the value of --take-over names.
func issuedFiles(path string) (Files, error) {
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		if prefix, is := strings.CutSuffix(path, ".crt"); is {
			return filesAt(prefix), nil
		}
		return Files{}, cli.BadArgument("--take-over: "+path+" is neither a folder nor a NAME.crt; if it is an archive, unpack it first", "")
	}
	switch pairs, err := pairsIn(path); {
	case err != nil:
		return Files{}, cli.BadArgument("--take-over: "+err.Error(), "")
	case len(pairs) == 0:
		return Files{}, cli.BadArgument("--take-over: "+path+" has no NAME.crt with its NAME.key", "the folder from conclave client-cert issue")
	case len(pairs) > 1:
		return Files{}, cli.BadArgument(fmt.Sprintf("--take-over: %s has %d certificates with their keys", path, len(pairs)),
			"name yours, as in "+suggest.Command("--take-over %s", pairs[0].Certificate))
	default:
		return pairs[0], nil
	}
}

// takeOverArgument returns the value of --take-over for the pair: its folder, unless that is not the pair's alone.
func (f Files) takeOverArgument() string {
	folder := filepath.Dir(f.Certificate)
	if pairs, _ := pairsIn(folder); len(pairs) == 1 && folder != "." { // the certificate's own name works in any case
		return folder + string(filepath.Separator)
	}
	return f.Certificate
}
