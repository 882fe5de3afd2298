package usage

// Alert is what a record of KindAlert has beside its Action and its Reason.
type Alert struct {
	Name, Severity string
	ID             string // the same when it is raised and when it is cleared
	Why, Next      string // why it matters, and the command that helps
}

func (e *Entry) alertTexts() []*string {
	return []*string{&e.Action, &e.Reason, &e.Alert.Name, &e.Alert.Severity, &e.Alert.ID, &e.Alert.Why, &e.Alert.Next}
}

func appendAlert(b []byte, e *Entry) []byte {
	b = appendHead(b, KindAlert, e.Time.UnixNano())
	for _, s := range e.alertTexts() {
		b = appendText(b, *s)
	}
	return b
}

// AppendAlert adds a record of KindAlert, and returns what closes when it is on the disk; nil: there is no room now, so try again later.
// Alerts are few and matter most when the log is full, so they may use the share that is kept for durable uses.
func (l *Log) AppendAlert(action, reason string, a Alert) (durable <-chan struct{}) {
	e := Entry{Time: l.Now(), Action: action, Reason: reason, Alert: a}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil || l.ending || l.spent || len(l.pending.buf) > bufferBytes-maxEntry {
		return nil
	}
	l.add(func(b []byte) []byte { return appendAlert(b, &e) })
	l.wake()
	return l.pending.done
}
