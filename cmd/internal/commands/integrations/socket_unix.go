//go:build unix

package integrations

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"syscall"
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
	} else if err = os.Chown(path, -1, int(gid)); err == nil {
		err = os.Chmod(path, 0o660)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
