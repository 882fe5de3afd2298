package harness

// FalseAlarms are the alerts that no server may log in a test that changes no bits: a kill, a partition, an upgrade or a restore
// damages no key.
var FalseAlarms = []string{"integrity-failed", "key-damaged", "state-damaged", "replicas-differ"}
