// Package ocsf writes a feed's records as events of the Open Cybersecurity Schema Framework, in the version that Version names and without profiles.
//
// Lifecycle events, uses and refusals are API Activity (6003), alerts are Detection Finding (2004), and all else is a Base Event (0).
// The package only encodes. What a caller chose is always a value, and never the name of a field.
package ocsf
