package transit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
)

// A client that is given the key payments/cards sends transit/encrypt/payments/cards. That path cannot be accepted, because
// sign/NAME/HASH and keys/NAME/ACTION would be ambiguous. The errors here say how to write it.

// folderAdvice takes the parts of the mount and of the key's name, as the client wrote them.
func folderAdvice(mount, name []string) string {
	last := len(name) - 1
	folder := strings.TrimPrefix(folderOf("", mount)+"/"+strings.Join(name[:last], "/"), "/")
	return fmt.Sprintf("a key's folder is the mount, so for the key %.200q use the mount %.200q (in hvac: mount_point) and the name %.200q",
		folder+"/"+name[last], folder, name[last])
}

// unknownPathError returns the error for a path that no route fits.
func unknownPathError(path string) error {
	parts := split(path)
	if len(parts) == 0 || len(parts) > maxParts || parts[0] == "sys" || parts[0] == "auth" {
		return errNoPath
	}
	for n := 1; n < len(parts); n++ {
		if name := keyNameIn(parts[n:]); len(name) > 1 {
			return kind.New(kind.NotFound, "unsupported path: "+folderAdvice(parts[:n], name)+"; see conclave help vault-api", nil)
		}
	}
	return errNoPath
}

// keyNameIn returns the parts that stand in the place of a key's name, if the path below a mount is otherwise that of a route.
func keyNameIn(parts []string) (name []string) {
	for _, r := range engine {
		pattern := split(r.pattern)
		before := slices.Index(pattern, "*")
		if before < 0 || len(parts) < len(pattern) || pattern[0] != parts[0] {
			continue
		}
		after, last := pattern[before+1:], parts[len(parts)-1]
		switch {
		case len(after) == 0:
			name = parts[before:]
		case len(after) == 1 && (after[0] == last || (after[0] == "?" && isHashName(last))):
			return parts[before : len(parts)-1]
		}
	}
	return name
}

func isHashName(name string) bool { return hashes[name] != 0 || name == "sha1" || name == "none" }

// checkFolderInName refuses sign/FOLDER/NAME and its like, which fit the routes that end with a hash algorithm.
func (r *request) checkFolderInName(pattern string) error {
	if !strings.HasSuffix(pattern, "/*/?") || isHashName(r.parts[0]) {
		return nil
	}
	return invalid("invalid hash algorithm %.60q: use sha2-256, sha2-384 or sha2-512. If that is a part of the key's name: %s",
		r.parts[0], folderAdvice(split(r.mountPath), []string{r.name, r.parts[0]}))
}
