package metrics

import "time"

// Events reports the open events of misuse of one severity. raised is when the latest was raised, in milliseconds so that each differs.
func (s Scrape) Events(severity string, open int, raised time.Time) {
	s.Gauge("conclave_alert_events", "Events of misuse that nobody has acknowledged; conclave alerts shows them to overseers.",
		float64(open), "severity", severity)
	s.Gauge("conclave_alert_event_timestamp_seconds", "When the latest of the open events of misuse was raised; 0 if none is open.",
		float64(max(raised.UnixMilli(), 0))/1000, "severity", severity)
}
