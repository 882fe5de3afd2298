// Package harness starts, calls, signals and stops real processes for the end-to-end tests, the fault campaign and the interop tests.
//
//   - [Program] returns the conclave program under test.
//   - [Shell] runs a command or a script to its end, within a time limit.
//   - [Start] and [StartLogged] run a [Process] in the background.
//   - [Send] signals a process that another one started, such as a node of `conclave dev`.
//   - [Poll] and [Eventually] wait for a condition.
//   - [Clock] lets days or years pass for the program.
//
// The kernel kills every process that this package starts when the calling program dies. Every wait has a time limit.
//
// The package knows nothing about clusters, and imports only the standard library, without package testing. Programs and other
// modules can therefore use it, and a change to the product does not recompile it.
package harness
