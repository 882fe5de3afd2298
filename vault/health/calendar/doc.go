// Package calendar lists everything in a cluster that ends on a date, and decides which alert announces each date. The alerts
// count these entries and the report prints them, so the two cannot disagree. See DESIGN.md.
//
// The listing is a pure function of a state and a time. Calls is the only part with a goroutine: it reports which credentials
// are in use.
package calendar
