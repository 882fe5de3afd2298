package hd

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/hsm/k256"
)

// ErrInvalid reports a path, extended key or phrase that cannot be used.
var ErrInvalid = errors.New("invalid wallet key or path")

// Hardened is added to an index that is written with an apostrophe or an h.
const Hardened = k256.Hardened

// maxDepth bounds a path. BIP-44 has five steps.
const maxDepth = 10

// Path is a list of BIP-32 indexes.
type Path []uint32

// ParsePath reads "0/5", "m/44'/60'/0'/0/5" or "84h/0h/0h". The empty string is the empty path.
func ParsePath(text string) (Path, error) {
	if text == "" || text == "m" {
		return nil, nil
	}
	var path Path
	for step := range strings.SplitSeq(strings.TrimPrefix(text, "m/"), "/") {
		digits := strings.TrimRight(step, "'hH")
		index, err := strconv.ParseUint(digits, 10, 31)
		if err != nil || len(step) > len(digits)+1 || len(path) == maxDepth {
			return nil, fmt.Errorf("%w: path %.80q must have at most %d steps below 2^31, such as 0/5 or m/44'/60'/0'/0/5",
				ErrInvalid, text, maxDepth)
		}
		if digits != step {
			index += Hardened
		}
		path = append(path, uint32(index))
	}
	return path, nil
}

// String marks hardened steps with an h, which needs no quoting in a shell.
func (p Path) String() string {
	steps := make([]string, len(p))
	for i, index := range p {
		steps[i] = strconv.FormatUint(uint64(index%Hardened), 10)
		if index >= Hardened {
			steps[i] += "h"
		}
	}
	return strings.Join(steps, "/")
}
