package descriptors

import "syscall"

// OfProcess returns this process's soft limit, which Go has already raised as far as the hard limit allows.
func OfProcess() (Limit, error) {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return Limit(limit.Cur), err
}
