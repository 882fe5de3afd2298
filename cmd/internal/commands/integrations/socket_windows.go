package integrations

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

// listenPrivately requires a private folder, because a socket inherits the access list of its folder and cannot be created with another.
func listenPrivately(path, group string) (net.Listener, error) {
	if group != "" {
		return nil, errors.New("--group is not available on Windows; run the agent as the user of the programs that call it")
	}
	dir := filepath.Dir(path)
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	if wholefile.CheckPrivate(dir, info) != nil {
		return nil, fmt.Errorf("other users may be able to open a socket in %s; put it in your user folder", dir)
	}
	return net.Listen("unix", path)
}
