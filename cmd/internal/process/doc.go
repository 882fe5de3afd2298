// Package process is the folder of the packages that concern the running program, and not the cluster. It has no code.
//
//	bootclock  the clock for leases, which also runs while the machine sleeps
//	cpuwait    whether a process is throttled, or waits for a CPU
//	harden     keeps the process's memory away from disks and other processes
//	version    the release's number and the build's commit
package process
