// Package bootclock reads the clock of lease.BootTime in the fastest way that the build allows. A node reads it before each result
// leaves. Go needs a system call for it, which takes longer than a small encryption, while the C library uses the vDSO.
package bootclock
