// Package survey measures the CPU time of every kind of call that applications make, through each interface. It compares each with a real
// OpenBao, or else with an empty call plus the bare operation. BENCHMARKS.md has the method and the table.
package survey
