//go:build unix

package integrations

import (
	"errors"
	"fmt"
	"net"
	"os/user"
	"strconv"
	"syscall"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

// listenPrivately creates a socket that only this user can open, and the group if one is named.
func listenPrivately(path, group string) (net.Listener, error) {
	was := syscall.Umask(0o177)
	l, err := net.Listen("unix", path)
	syscall.Umask(was)
	if err != nil || group == "" {
		return l, err
	}
	if named, err := user.LookupGroup(group); err == nil {
		group = named.Gid
	}
	gid, err := strconv.ParseUint(group, 10, 31)
	if err != nil {
		err = fmt.Errorf("there is no group %q", group)
	} else {
		err = wholefile.ShareSocket(path, int(gid))
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
