package refusal

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/time/rate"
)

// What may be written. A line has at most some 600 bytes, so one source fills at most 52 MB a day, and all together 210 MB for
// each port: an amount that log rotation copes with.
const (
	// Burst is how many lines one source or caller gets before its refusals are only counted: a test or an operator who tries things sees all.
	Burst = 100
	// PerSecond is how many lines one source gets afterwards.
	PerSecond = 1
	// burstAll and perSecondAll are the same for all sources together.
	burstAll     = 4 * Burst
	perSecondAll = 4 * PerSecond
	// Window is how long refusals are counted before the count is written.
	Window = 10 * time.Second
	// maxSources bounds the sources that are told apart; those beyond share one account.
	maxSources = 1024
	// maxReason bounds the text of a reason, which may quote a certificate of the stranger's own making.
	maxReason = 256
)

// Messages of the lines.
const (
	// Message of the line that says of one refusal: port, purpose, remote and err.
	Message = "connection refused"
	// CountMessage of the line that says how many (refused) of one source (remote) were only counted in a time (within).
	CountMessage = "more connections refused"
	// RequestMessage is Message for what somebody with a certificate was refused: port, method, subject, caller, serial, remote and err.
	RequestMessage = "request refused"
	// CountRequestMessage is CountMessage for those of one caller.
	CountRequestMessage = "more requests refused"
)

// Log of the refusals at one port, counted by source or by caller.
type Log struct {
	// Also is told of every refused connection, also of those that are only counted here. It is set before the first one, and does not block; may be nil.
	Also func(remote net.Addr, purpose string, err error)

	log          *slog.Logger
	port         string // of a remote address that names none: see At
	by           string // name of the attribute that they are counted by
	one, counted string // messages

	mu      sync.Mutex
	closed  bool
	total   uint64
	all     *rate.Limiter
	sources map[string]*source
}

// source is whose refusals are counted together: a caller by name, or where connections come from, which is an IPv4 address or an IPv6
// network of 64 bits, as one host is given.
type source struct {
	lines   *rate.Limiter
	key     string
	port    string // of the last one that was counted
	counted int
	timer   *time.Timer // runs while something is counted
}

// New makes the log of the connections refused at the port of that name.
func New(log *slog.Logger, port string) *Log {
	return &Log{
		log: log, port: port, by: "remote", one: Message, counted: CountMessage,
		all: rate.NewLimiter(perSecondAll, burstAll), sources: map[string]*source{},
	}
}

// NewRequests makes the log of the requests refused there. It is another one, so that strangers without a certificate cannot silence it.
func NewRequests(log *slog.Logger, port string) *Log {
	l := New(log, port)
	l.by, l.one, l.counted = "caller", RequestMessage, CountRequestMessage
	return l
}

// Refused writes, or counts, that whoever is at remote was refused what purpose names (a protocol, a method), because of err.
func (l *Log) Refused(remote net.Addr, purpose string, err error) {
	if l.Also != nil {
		l.Also(remote, purpose, err)
	}
	if port := PortOf(remote, l.port); l.line(name(Source(remote)), port) {
		l.log.Warn(l.one, "port", port, "purpose", short(purpose), "remote", addr(remote), "err", short(err.Error()))
	}
}

// At marks a remote address as that of a peer at another port, which shares a Log and its limits.
func At(port string, remote net.Addr) net.Addr { return peerAt{remote, port} }

type peerAt struct {
	net.Addr
	port string
}

// PortOf returns the port that At has marked an address with, or else the usual one.
func PortOf(remote net.Addr, usual string) string {
	if p, marked := remote.(peerAt); marked {
		return p.port
	}
	return usual
}

// Request is one that was refused. Its texts may be as long as a caller likes.
type Request struct {
	Caller, Serial  string // by the certificate
	Remote          net.Addr
	Method, Subject string
	Err             error
}

// RefusedRequest writes, or counts, a refused request.
func (l *Log) RefusedRequest(r Request) {
	if port := PortOf(r.Remote, l.port); l.line(short(r.Caller), port) {
		l.log.Warn(l.one, "port", port, "method", short(r.Method), "subject", short(r.Subject), "caller", short(r.Caller),
			"serial", short(r.Serial), "remote", addr(r.Remote), "err", short(r.Err.Error()))
	}
}

// Total is the number of refusals so far, written or not.
func (l *Log) Total() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}

// line takes one, or counts.
func (l *Log) line(key, port string) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total++
	s := l.source(key, now)
	if s.lines.TokensAt(now) >= 1 && l.all.AllowN(now, 1) {
		return s.lines.AllowN(now, 1)
	}
	s.counted, s.port = s.counted+1, port
	if s.timer == nil && !l.closed {
		s.timer = time.AfterFunc(Window, func() { l.report(s) })
	}
	return false
}

// others are all those that are one too many.
const others = "others"

func (l *Log) source(key string, now time.Time) *source {
	if s := l.sources[key]; s != nil {
		return s
	}
	if len(l.sources) >= maxSources {
		l.forget(now)
	}
	if len(l.sources) >= maxSources {
		key = others
		if s := l.sources[key]; s != nil {
			return s
		}
	}
	s := &source{lines: rate.NewLimiter(PerSecond, Burst), key: key}
	l.sources[key] = s
	return s
}

// forget drops the sources of which nothing needs to be known any more.
func (l *Log) forget(now time.Time) {
	for key, s := range l.sources {
		if s.counted == 0 && s.lines.TokensAt(now) >= Burst {
			delete(l.sources, key)
		}
	}
}

// report writes what was counted of a source.
func (l *Log) report(s *source) {
	l.mu.Lock()
	counted, port := s.counted, s.port
	s.counted, s.timer = 0, nil
	l.mu.Unlock()
	if counted != 0 {
		l.log.Warn(l.counted, "port", port, l.by, s.key, "refused", counted, "within", Window.String())
	}
}

// Close writes what was only counted. Afterwards refusals are still written, but counts are not.
func (l *Log) Close() {
	l.mu.Lock()
	l.closed = true
	var counted []*source
	for _, s := range l.sources {
		if s.timer != nil && s.timer.Stop() {
			counted = append(counted, s)
		}
	}
	l.mu.Unlock()
	for _, s := range counted {
		l.report(s)
	}
}

// Source is what the limits of strangers are counted by: an IPv4 address, or the /64 of an IPv6 address, because one host has all
// of these. Addresses without an IP share one source.
func Source(remote net.Addr) netip.Prefix {
	if remote == nil {
		return netip.Prefix{}
	}
	ap, err := netip.ParseAddrPort(remote.String())
	if err != nil {
		return netip.Prefix{}
	}
	a := ap.Addr().Unmap().WithZone("")
	bits := a.BitLen()
	if a.Is6() {
		bits = 64
	}
	p, err := a.Prefix(bits)
	if err != nil {
		return netip.Prefix{}
	}
	return p
}

func name(key netip.Prefix) string {
	switch {
	case !key.IsValid():
		return others
	case key.IsSingleIP():
		return key.Addr().String()
	default:
		return key.String()
	}
}

func addr(a net.Addr) string {
	if a == nil {
		return "unknown"
	}
	return a.String()
}

// short cuts a text, at a whole character.
func short(text string) string {
	if len(text) <= maxReason {
		return text
	}
	cut := maxReason
	for cut > 0 && !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut] + "…"
}
