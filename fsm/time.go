package fsm

import "time"

// Time is an instant as the log keeps it: Unix milliseconds. 0 is "none", so the first millisecond of 1970 cannot be told and is not
// needed. A number has one form on every node, whatever its time zone, and takes a third of the room of a time.Time.
type Time int64

// lastInstant is the end of the year 9999: a later time has no RFC 3339 form.
const lastInstant Time = 253402300799999

// Never is the expiry of something that does not expire.
const Never = lastInstant

// TimeOf cuts t to the millisecond.
func TimeOf(t time.Time) Time {
	if t.IsZero() {
		return 0
	}
	return Time(t.UnixMilli())
}

// Time is t in UTC; the zero time.Time for none.
func (t Time) Time() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(t)).UTC()
}

func (t Time) IsZero() bool             { return t == 0 }
func (t Time) Before(o Time) bool       { return t < o }
func (t Time) After(o Time) bool        { return t > o }
func (t Time) Add(d time.Duration) Time { return t + Time(d.Milliseconds()) }
func (t Time) Sub(o Time) time.Duration { return time.Duration(t-o) * time.Millisecond }
func (t Time) String() string           { return t.Time().Format("2006-01-02T15:04:05.000Z07:00") }
func (t Time) inCalendar() bool         { return t >= 0 && t <= lastInstant }
