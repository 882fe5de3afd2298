package segment

import (
	"errors"
	"io"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// versionRoom is how many bytes longer than ours the magic of another version can be.
const versionRoom = 8

// CheckFormat compares the version in a file's header with that in magic, and reads nothing else. A higher one is release.ErrNewer.
func CheckFormat(path, magic string) (older bool, err error) {
	file, err := wholefile.OpenStored(path)
	if err != nil {
		return false, err
	}
	head, err := io.ReadAll(io.LimitReader(file, int64(len(magic)+versionRoom)))
	if err = errors.Join(err, file.Close()); err != nil {
		return false, err
	}
	found, known := release.Versions(string(head), magic)
	return found != 0 && found < known, release.Check(nil, path+" has format", found, known)
}
