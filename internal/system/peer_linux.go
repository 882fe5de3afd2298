package system

import "golang.org/x/sys/unix"

// Peer returns the process ID and the user ID of the process at the other end of a Unix socket.
func Peer(socket uintptr) (pid, uid int, err error) {
	who, err := unix.GetsockoptUcred(int(socket), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, 0, err
	}
	return int(who.Pid), int(who.Uid), nil
}
