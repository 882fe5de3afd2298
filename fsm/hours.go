package fsm

import (
	"cmp"
	"strings"
	"time"
)

// Hours are the times of the week in which a rule counts.
type Hours struct {
	days     uint8 // a bit for each time.Weekday
	from, to int   // minutes of the day; if to is the smaller one, it is on the next day
	Zone     string
}

const weekdays = "sun mon tue wed thu fri sat "

// ParseHours reads "[DAYS ]HH:MM-HH:MM[ ZONE]", such as "mon-fri 08:00-18:00 Europe/Berlin". Without days it is every day, without a zone UTC.
func ParseHours(text string) (Hours, error) {
	h, rest, ok := Hours{days: 0x7f}, text, len(text) <= maxShort
	if days, after, _ := strings.Cut(text, " "); !strings.Contains(days, ":") {
		h.days, rest = 0, after
		for part := range strings.SplitSeq(days, ",") {
			first, last, _ := strings.Cut(part, "-")
			a, b := weekday(first), weekday(cmp.Or(last, first))
			ok = ok && a >= 0 && b >= 0
			for n := 0; ok && n <= (b-a+7)%7; n++ {
				h.days |= 1 << ((a + n) % 7)
			}
		}
	}
	times, zone, _ := strings.Cut(rest, " ")
	from, to, _ := strings.Cut(times, "-")
	h.from, h.to, h.Zone = minuteOf(from), minuteOf(to), cmp.Or(zone, "UTC")
	if !ok || h.from < 0 || h.from == 24*60 || h.to < 0 || h.from == h.to || strings.ContainsFunc(zone, func(r rune) bool { return r <= ' ' || r > '~' || r == '\'' }) {
		return Hours{}, invalid("hours %q: write 08:00-18:00, or 'mon-fri 08:00-18:00 Europe/Berlin'", clip(text))
	}
	return h, nil
}

func weekday(name string) int {
	if i := strings.Index(weekdays, name); len(name) == 3 && i%4 == 0 {
		return i / 4
	}
	return -1
}

func minuteOf(text string) int {
	if len(text) != 5 || text[2] != ':' || strings.Trim(text[:2], "0123456789") != "" || strings.Trim(text[3:], "0123456789") != "" || text[3] > '5' || text > "24:00" {
		return -1
	}
	return int(text[0]-'0')*600 + int(text[1]-'0')*60 + int(text[3]-'0')*10 + int(text[4]-'0')
}

// Has reports whether a time, in the zone of the hours, is in them. A night belongs to the day on which it begins.
func (h Hours) Has(local time.Time) bool {
	minute, today := local.Hour()*60+local.Minute(), local.Weekday()
	if h.to < h.from && minute < h.to {
		return h.days&(1<<((today+6)%7)) != 0
	}
	return h.days&(1<<today) != 0 && minute >= h.from && (minute < h.to || h.to < h.from)
}
