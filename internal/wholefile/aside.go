package wholefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// SetAside renames a file to the first free name of the form PATH.earlier-N, and returns that name. Use it when an existing file is in the
// way of a new file, and the decision to delete it must be left to its owner.
func SetAside(path string) (string, error) {
	aside, err := UnusedName(path + ".earlier")
	if err != nil {
		return "", err
	}
	file, err := locate(path)
	if err != nil {
		return "", err
	}
	defer file.close()
	return aside, rename(file, entry{path: aside, dir: file.dir})
}

// UnusedName returns the first name of the form PREFIX-N that does not exist.
func UnusedName(prefix string) (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s-%d", prefix, n)
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}
