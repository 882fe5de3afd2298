package system

import "golang.org/x/sys/unix"

// Peer returns the process ID and the user ID of the process at the other end of a Unix socket.
func Peer(socket uintptr) (pid, uid int, err error) {
	who, err := unix.GetsockoptXucred(int(socket), unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, 0, err
	}
	pid, err = unix.GetsockoptInt(int(socket), unix.SOL_LOCAL, unix.LOCAL_PEERPID)
	return pid, int(who.Uid), err
}
