package bootclock

import "slices"

// StopsWithGuest reports whether a clock source of the kernel is provided by a hypervisor. After a pause, such a clock may continue
// from where it was, and a lease then lasts longer than the other nodes wait for it.
func StopsWithGuest(source string) bool {
	return slices.Contains([]string{"kvm-clock", "hyperv_clocksource_tsc_page", "hyperv_clocksource_msr", "xen", "vmware"}, source)
}
