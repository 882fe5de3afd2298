package wholefile

import (
	"fmt"
	"os"
)

// OpenGuarded is os.Open under the rule for root's writes. If another user can write to a folder on the path, root follows no link
// out of that folder, and opens only a regular file. A command that acts on a credential for that user would otherwise give them the
// use of any credential that root can read.
func OpenGuarded(path string) (*os.File, error) { return openGuarded(path, os.Open) }

// OpenGuardedStored is OpenGuarded that refuses a pipe or a device in every folder, as OpenStored does.
func OpenGuardedStored(path string) (*os.File, error) { return openGuarded(path, OpenStored) }

// openGuarded leaves a path that no other user can redirect to openPlain.
func openGuarded(path string, openPlain func(string) (*os.File, error)) (*os.File, error) {
	file, _, err := follow(path)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer file.close()
	if file.dir == nil {
		return openPlain(path)
	}
	f, err := file.openToRead()
	if err != nil {
		return nil, err
	}
	return refuseSpecial(f, path)
}

// OpenPublic is OpenGuarded for a file without a secret, so it follows every link. It still does not let another user make root wait
// at a pipe.
func OpenPublic(path string) (*os.File, error) {
	file, _, err := follow(path)
	file.close()
	if err == nil && file.dir == nil {
		return os.Open(path)
	}
	return OpenStored(path)
}
