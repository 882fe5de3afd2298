package custodian

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// SaidNo is a person's no. It is an ErrCeremony.
type SaidNo struct{}

func (SaidNo) Error() string {
	return "you said no, so this step was not taken. Tell the others why: their screens do not show it"
}
func (SaidNo) Unwrap() error { return ErrCeremony }

// Advised is an error with what the person here can do next: what helps administrators needs a certificate.
func Advised(err error, try string) error {
	metadata := maps.Clone(kind.Metadata(err))
	if metadata == nil {
		metadata = map[string]string{}
	}
	metadata[kind.MetaTry] = try
	return kind.New(kind.Of(err), err.Error(), metadata)
}

// UsageError is a mistake in flags or arguments. As a gRPC status it takes the same way to the exit code as a server's refusal.
type UsageError string

func (e UsageError) Error() string { return string(e) }

// GRPCStatus makes it INVALID_ARGUMENT.
func (e UsageError) GRPCStatus() *status.Status { return status.New(codes.InvalidArgument, string(e)) }

func badUsage(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// pollInterval is how often a waiting custodian looks: a person notices no half second, and a node answers it from memory.
const pollInterval = 500 * time.Millisecond

// maxUnknown is how often a custodian whom the cluster does not know asks again: ten seconds, because a node that has just started may not have
// read its own log yet.
const maxUnknown = 20

// Progress is told, in words for people, what happens. It is never told a secret.
type Progress func(text string)

// sayf says one line. The texts in args may be others', a node's reason for instance, and make no further ones.
func (p Progress) sayf(format string, args ...any) { p.lines(quote.Line(fmt.Sprintf(format, args...))) }

// lines says what this program itself wrote.
func (p Progress) lines(text string) {
	if p != nil {
		p(text)
	}
}

// Options of a ceremony. The zero value is good.
type Options struct {
	// Pause waits before the next look at the ceremony, or returns the context's error. nil: half a second.
	Pause func(ctx context.Context) error
	// Now is the clock that ends the waiting for an expired ceremony. nil: time.Now.
	Now func() time.Time
	// Roster, if not empty, has the words or the hash that a ceremony which deals shares must have: what custodians agreed on by telephone. Without it Confirm is asked.
	Roster string
	// Without names the nodes that are known to be down: exactly those that do not answer, when it is asked who belongs to the cluster. They get no share.
	Without []string
	// Ceremony is the roster's or appointment's ceremony to sign; Another begins one. "": the one that most have signed, or a new one if there is none.
	Ceremony string
	// Keys are the fingerprints of nodes that are to be in the roster, as their machines show them.
	Keys []string
	// Confirm puts a question to the people here, who say yes (nil) or no. nil: nobody is here, which is a no, but in a genesis, where nobody is asked then.
	// It returns when ctx ends.
	Confirm func(ctx context.Context, question string) error
	// Rows returns how many rows of the screen a question takes, so that a long one is asked in parts. nil: no limit.
	Rows func(question string) int
	// NoWait ends the program where it would wait for other people.
	NoWait bool
	// Script: no person reads what is shown, and flags are the answers.
	Script bool
	// ConfirmPersistent asks before a share goes to a node that stores the master key.
	ConfirmPersistent bool

	guided guidance
}

func (o Options) ask(ctx context.Context, question string) error {
	if o.Confirm == nil {
		return fmt.Errorf("%w: %s", errNobody, question)
	}
	return o.Confirm(ctx, question)
}

// talk is a program's conversation with the cluster.
type talk struct {
	api vaultpb.CeremoniesClient
	o   Options
	say Progress
}

func newTalk(api vaultpb.CeremoniesClient, o Options, say Progress) talk {
	if o.Pause == nil {
		o.Pause = Every(pollInterval)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return talk{api, o, say}
}

// asks puts a question about a ceremony that others can end or replace meanwhile. still says whether the ceremony is open and as it was shown: it is asked while the person
// thinks, so that the person hears at once, and again before the answer is used.
func (t talk) asks(ctx context.Context, question string, still func(context.Context, talk) error) error {
	silent := t
	silent.say = nil // the question stays as it stands on the screen
	asked, end := context.WithCancel(ctx)
	defer end()
	var over error
	var watch sync.WaitGroup
	watch.Go(func() {
		for pause := Every(pollInterval); pause(asked) == nil; {
			err := still(asked, silent)
			// An outage is for the last look: it may pass while the person thinks.
			if errors.Is(err, ErrCeremony) || errors.Is(err, ErrShown) || errors.Is(err, errBegun) || kind.Of(err) == kind.Unauthenticated {
				over = err
				end()
			}
		}
	})
	err := t.o.ask(asked, question)
	end()
	watch.Wait()
	if over != nil {
		return over
	}
	if err != nil {
		return err
	}
	return still(ctx, t)
}

// ended is what people hear who stood at a question about a ceremony that is not open any more.
func ended(id, how string) error {
	return fmt.Errorf("%w: ceremony %s ended while you were asked about it: %s. Nothing was signed or given. What you have compared "+
		"does not count for another ceremony: run the command again, and compare again with everybody",
		ErrCeremony, id, how)
}

// Every is a pause of some length.
func Every(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// transient reports whether the same call may succeed later: no leader, a node that just restarted.
func transient(ctx context.Context, err error) bool {
	code := status.Code(err)
	return ctx.Err() == nil && (code == codes.Unavailable || code == codes.DeadlineExceeded)
}

// persist repeats a call while its failure is transient. The call keeps its request id, so that a repetition does nothing twice.
func persist[Q, R any](ctx context.Context, t talk, call func(context.Context, Q, ...grpc.CallOption) (R, error), q Q) (R, error) {
	for told, unknown := "", 0; ; {
		r, err := call(ctx, q)
		switch {
		case err == nil:
			return r, nil
		case errors.Is(ctx.Err(), context.Canceled): // the connection would blame the nodes
			return r, fmt.Errorf("interrupted while waiting for a response; run the same command to resume: %w", ctx.Err())
		case status.Code(err) == codes.Unauthenticated && kind.Metadata(err)[kind.MetaNode] != "" && unknown < maxUnknown:
			unknown++
		case !transient(ctx, err):
			return r, err
		}
		text := err.Error()
		if status.Code(err) == codes.Unauthenticated {
			text = "the node does not know you yet" // what that may mean is said if it lasts
		}
		if text != told {
			t.say.sayf("no response, trying again: %s", text)
			told = text
		}
		if stop := t.o.Pause(ctx); stop != nil {
			return r, fmt.Errorf("%w (%w)", err, stop)
		}
	}
}

func newRequestID() string { return warrant.NewRequestID(time.Now()) }

// Errors of a custodian's part in a ceremony. Errors of the cluster come through as they are.
var (
	// ErrCeremony: there is no such ceremony to take part in, or it ended otherwise than well.
	ErrCeremony = errors.New("the ceremony cannot continue")
	errNobody   = fmt.Errorf("%w: nobody answers", ErrCeremony)
	// ErrShown: what the node shows does not verify, or changed under way. Nothing was given to it after that.
	// Its text blames nobody, because the cause may be a file, or a fingerprint that the custodian has mistyped.
	ErrShown = errors.New("verification failed")
	// ErrRefused: a node refused this custodian's share.
	ErrRefused = errors.New("the share was refused")
)

// until polls look until it names nothing to wait for, and tells the user whenever that changes.
func (t talk) until(ctx context.Context, look func() (waitingFor string, err error)) error {
	for told := ""; ; {
		what, err := look()
		if err != nil || what == "" {
			return err
		}
		if what != told {
			t.say.sayf("waiting for %s", what)
			told = what
		}
		if err := t.o.Pause(ctx); err != nil {
			return fmt.Errorf("waiting for %s; nothing is lost, and the same command resumes: %w", what, err)
		}
	}
}
