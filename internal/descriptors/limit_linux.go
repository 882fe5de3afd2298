package descriptors

import "syscall"

// OfProcess returns this process's soft limit on open files. Go has already raised that limit as far as the hard limit allows.
func OfProcess() (Limit, error) {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return Limit(limit.Cur), err
}
