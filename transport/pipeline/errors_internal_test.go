package pipeline

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// hidden marks an error whose text callers are not shown.
const hidden = kind.Internal

// outcome is what a client's program makes of an error.
type outcome struct {
	kind kind.Kind
	code codes.Code
	exit int
}

// outcomes is the contract, written out: what each error of the layers below looks like outside. The names are those of the source,
// so that TestEveryExportedErrorHasARow can tell which one is missing.
var outcomes = map[string]struct {
	err  error
	want outcome
}{
	"policy.ErrUnauthenticated": {policy.ErrUnauthenticated, outcome{kind.Unauthenticated, codes.Unauthenticated, 4}},
	"policy.ErrDenied":          {policy.ErrDenied, outcome{kind.Denied, codes.PermissionDenied, 4}},
	"policy.ErrRevoked":         {policy.ErrRevoked, outcome{kind.Unauthenticated, codes.Unauthenticated, 4}},
	"policy.ErrNotUser":         {policy.ErrNotUser, outcome{kind.Denied, codes.PermissionDenied, 4}},
	"policy.ErrRole":            {policy.ErrRole, outcome{kind.Denied, codes.PermissionDenied, 4}},
	"policy.ErrReconnect":       {policy.ErrReconnect, outcome{kind.Unavailable, codes.Unavailable, 6}},

	"control.ErrInvalid":        {control.ErrInvalid, outcome{kind.InvalidArgument, codes.InvalidArgument, 2}},
	"control.ErrBehind":         {control.ErrBehind, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrLevelTooLow":    {control.ErrLevelTooLow, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrUnavailable":    {control.ErrUnavailable, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrDisk":           {control.ErrDisk, outcome{kind.Limit, codes.ResourceExhausted, 1}},
	"control.ErrClock":          {control.ErrClock, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrNotLeader":      {control.ErrNotLeader, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrOutcomeUnknown": {control.ErrOutcomeUnknown, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrCeremony":       {control.ErrCeremony, outcome{kind.Ceremony, codes.FailedPrecondition, 1}},
	"control.ErrShare":          {control.ErrShare, outcome{kind.Denied, codes.PermissionDenied, 4}},
	"control.ErrNoCeremony":     {control.ErrNoCeremony, outcome{kind.NotFound, codes.NotFound, 3}},
	"control.ErrUninitialised":  {control.ErrUninitialised, outcome{kind.Uninitialised, codes.FailedPrecondition, 6}},
	"control.ErrNotVerified":    {control.ErrNotVerified, outcome{kind.NotVerified, codes.InvalidArgument, 9}},
	"control.ErrImportKeys":     {control.ErrImportKeys, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrBug":            {control.ErrBug, outcome{kind.Internal, codes.Internal, 1}},
	"control.ErrNotEnrolled":    {control.ErrNotEnrolled, outcome{kind.Sealed, codes.FailedPrecondition, 7}},
	"control.ErrRemoved":        {control.ErrRemoved, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrNotMember":      {control.ErrNotMember, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"control.ErrToken":          {control.ErrToken, outcome{kind.Denied, codes.PermissionDenied, 4}},

	"guard.ErrNoLease":       {guard.ErrNoLease, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"guard.ErrFenced":        {guard.ErrFenced, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"guard.ErrRulesChanged":  {guard.ErrRulesChanged, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"guard.ErrNotForwarded":  {guard.ErrNotForwarded, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"guard.ErrUnavailable":   {guard.ErrUnavailable, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"guard.ErrNotFound":      {guard.ErrNotFound, outcome{kind.NotFound, codes.NotFound, 3}},
	"guard.ErrKeyState":      {guard.ErrKeyState, outcome{kind.KeyState, codes.FailedPrecondition, 8}},
	"guard.ErrNeedsApproval": {guard.ErrNeedsApproval, outcome{kind.NeedsApproval, codes.FailedPrecondition, 5}},
	"guard.ErrWrongKey":      {guard.ErrWrongKey, outcome{kind.InvalidArgument, codes.InvalidArgument, 2}},

	"hsm.ErrSealed":        {hsm.ErrSealed, outcome{kind.Sealed, codes.FailedPrecondition, 7}},
	"hsm.ErrLost":          {hsm.ErrLost, outcome{kind.Sealed, codes.FailedPrecondition, 7}},
	"hsm.ErrHandle":        {hsm.ErrHandle, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrMaterial":      {hsm.ErrMaterial, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrWrappedKey":    {hsm.ErrWrappedKey, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrIntegrity":     {hsm.ErrIntegrity, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrSignature":     {hsm.ErrSignature, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrCiphertext":    {hsm.ErrCiphertext, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrDevice":        {hsm.ErrDevice, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrBusy":          {hsm.ErrBusy, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrUnsupported":   {hsm.ErrUnsupported, outcome{kind.Unsupported, codes.Unimplemented, 2}},
	"hsm.ErrInput":         {hsm.ErrInput, outcome{kind.InvalidArgument, codes.InvalidArgument, 2}},
	"hsm.ErrVerify":        {hsm.ErrVerify, outcome{kind.NotVerified, codes.InvalidArgument, 9}},
	"hsm.ErrClosed":        {hsm.ErrClosed, outcome{kind.Unavailable, codes.Unavailable, 6}},
	"hsm.ErrNotExportable": {hsm.ErrNotExportable, outcome{kind.InvalidArgument, codes.InvalidArgument, 2}},

	"hsm.ErrGeneration": {hsm.ErrGeneration, outcome{hidden, codes.Internal, 1}},
	// Only a start and a restore meet these; in a call they would be a defect.
	"hsm.ErrPIN":          {hsm.ErrPIN, outcome{hidden, codes.Internal, 1}},
	"hsm.ErrTokenDamaged": {hsm.ErrTokenDamaged, outcome{hidden, codes.Internal, 1}},
	"hsm.ErrTokenNewer":   {hsm.ErrTokenNewer, outcome{hidden, codes.Internal, 1}},
	"hsm.ErrTokenExists":  {hsm.ErrTokenExists, outcome{hidden, codes.Internal, 1}},
	"hsm.ErrNoSeed":       {hsm.ErrNoSeed, outcome{hidden, codes.Internal, 1}},
	"hsm.ErrNoMaster":     {hsm.ErrNoMaster, outcome{hidden, codes.Internal, 1}},

	"ceremony.ErrSignature": {ceremony.ErrSignature, outcome{kind.Denied, codes.PermissionDenied, 4}},
	// These reach callers inside vault.ErrShare or as a verdict's reason, and never alone.
	"ceremony.ErrShare":       {fmt.Errorf("%w: %w", control.ErrShare, ceremony.ErrShare), outcome{kind.Denied, codes.PermissionDenied, 4}},
	"ceremony.ErrOpen":        {fmt.Errorf("%w: %w", control.ErrShare, ceremony.ErrOpen), outcome{kind.Denied, codes.PermissionDenied, 4}},
	"ceremony.ErrNotInRoster": {fmt.Errorf("%w: %w", control.ErrShare, ceremony.ErrNotInRoster), outcome{kind.Denied, codes.PermissionDenied, 4}},
	"ceremony.ErrEntropy":     {fmt.Errorf("%w: %w", control.ErrShare, ceremony.ErrEntropy), outcome{kind.Denied, codes.PermissionDenied, 4}},
	"ceremony.ErrInconsistent": {
		fmt.Errorf("%w: %w", control.ErrShare, ceremony.ErrInconsistent), outcome{kind.Denied, codes.PermissionDenied, 4},
	},
	// What is checked before dealing and before combining; here it would be a defect.
	"ceremony.ErrDeal":           {ceremony.ErrDeal, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrTooFewShares":   {ceremony.ErrTooFewShares, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrDuplicateShare": {ceremony.ErrDuplicateShare, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrSeal":           {ceremony.ErrSeal, outcome{hidden, codes.Internal, 1}},
	// Of a custodian's own files, which no node sees.
	"ceremony.ErrIdentity":   {ceremony.ErrIdentity, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrPassphrase": {ceremony.ErrPassphrase, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrPaper":      {ceremony.ErrPaper, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrPin":        {ceremony.ErrPin, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrNoShare":    {ceremony.ErrNoShare, outcome{hidden, codes.Internal, 1}},
	"ceremony.ErrShareHeld":  {ceremony.ErrShareHeld, outcome{hidden, codes.Internal, 1}},

	"context.DeadlineExceeded": {context.DeadlineExceeded, outcome{kind.Deadline, codes.DeadlineExceeded, 6}},
	"context.Canceled":         {context.Canceled, outcome{kind.Deadline, codes.DeadlineExceeded, 6}},
}

// refused is the same contract for what the state machine refuses.
var refused = map[fsm.Code]outcome{
	fsm.CodeInvalid:         {kind.InvalidArgument, codes.InvalidArgument, 2},
	fsm.CodeNotFound:        {kind.NotFound, codes.NotFound, 3},
	fsm.CodeExists:          {kind.AlreadyExists, codes.AlreadyExists, 10},
	fsm.CodeState:           {kind.KeyState, codes.FailedPrecondition, 8},
	fsm.CodeNeedsApproval:   {kind.NeedsApproval, codes.FailedPrecondition, 5},
	fsm.CodeVersionConflict: {kind.Conflict, codes.Aborted, 1},
	fsm.CodeRequestReused:   {kind.RequestReused, codes.InvalidArgument, 2},
	fsm.CodeRequestExpired:  {kind.RequestExpired, codes.OutOfRange, 1},
	fsm.CodeDenied:          {kind.Denied, codes.PermissionDenied, 4},
	fsm.CodeCeremony:        {kind.Ceremony, codes.FailedPrecondition, 1},
	fsm.CodeConflict:        {kind.Conflict, codes.Aborted, 1},
	fsm.CodeLimit:           {kind.Limit, codes.ResourceExhausted, 1},
	fsm.CodeUninitialised:   {kind.Uninitialised, codes.FailedPrecondition, 6},
	fsm.CodeUnsupported:     {kind.Unsupported, codes.Unimplemented, 2},
	fsm.CodeBudget:          {kind.Budget, codes.ResourceExhausted, 8},
}

// talking is a door that logs to w.
func talking(w io.Writer) *door {
	log := slog.New(slog.NewJSONHandler(w, nil))
	methods := map[string]Method{"/m": healthCheck} // anybody reaches its handler
	return &door{node: "n7", methods: methods, log: log, denials: refusal.NewRequests(log, "api"), observer: counting()}
}

func outcomeOf(err error) outcome { return outcome{kind.Of(err), status.Code(err), kind.ExitCode(err)} }

func compareOutcome(t *testing.T, got error, want outcome) {
	t.Helper()
	if diff := cmp.Diff(want, outcomeOf(got), cmp.AllowUnexported(outcome{})); diff != "" {
		t.Errorf("%v (-want +got):\n%s", got, diff)
	}
	if node := kind.Metadata(got)[kind.MetaNode]; node != "n7" {
		t.Errorf("%v: it names node %q", got, node)
	}
}

func TestErrorTable(t *testing.T) {
	for name, row := range outcomes {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			s := talking(&log)
			for how, err := range map[string]error{
				"alone":   row.err,
				"wrapped": fmt.Errorf("payments/eu version 3: %w", row.err),
				"joined":  errors.Join(row.err, errors.New("payments/eu version 3")),
			} {
				log.Reset()
				got := s.explain(err)
				compareOutcome(t, got, row.want)
				if row.want.kind == hidden && !errors.Is(row.err, control.ErrBug) { // its text has only the action and the node
					requireHidden(t, got, log.String(), err)
				} else if got.Error() != err.Error() || log.Len() != 0 {
					t.Errorf("%s: a caller reads %q, the log %q", how, got, log.String())
				}
			}
		})
	}
}

// requireHidden: the cause is in the log, and a caller learns only where.
func requireHidden(t *testing.T, got error, log string, cause error) {
	t.Helper()
	if got.Error() != "node n7 failed; see its log for the cause" {
		t.Errorf("a caller reads %q", got)
	}
	if lines := strings.Count(log, "\n"); lines != 1 || !strings.Contains(log, strings.Split(cause.Error(), "\n")[0]) {
		t.Errorf("%d lines in the log: %s", lines, log)
	}
}

func TestRefusalTable(t *testing.T) {
	s := talking(io.Discard)
	for code, want := range refused {
		t.Run(code.String(), func(t *testing.T) {
			err := &control.Refused{Code: code, Message: "key \"a\": because"}
			for _, e := range []error{err, fmt.Errorf("reporting: %w", err)} {
				got := s.explain(e)
				compareOutcome(t, got, want)
				if got.Error() != e.Error() {
					t.Errorf("a caller reads %q", got)
				}
			}
		})
	}
}

// codesOf lists what the state machine can answer: its codes have names, other numbers do not.
func codesOf(t *testing.T) []fsm.Code {
	t.Helper()
	var all []fsm.Code
	for c := fsm.CodeOK + 1; c < 100; c++ { // with gaps: numbers are given out in blocks
		if !strings.HasPrefix(c.String(), "code ") {
			all = append(all, c)
		}
	}
	if len(all) < 14 {
		t.Fatalf("only %d codes have names", len(all))
	}
	return all
}

func TestEveryRefusalHasARow(t *testing.T) {
	all := codesOf(t)
	for _, c := range all {
		if !kindOf(c).Known() {
			t.Errorf("the state machine says %q, and package kind has no such row", c)
		}
	}
	if diff := cmp.Diff(all, slices.Sorted(maps.Keys(refused))); diff != "" {
		t.Errorf("codes of the state machine and rows of this test (-codes +rows):\n%s", diff)
	}
}

func TestACodeOfAnotherVersionIsNotShown(t *testing.T) {
	var log strings.Builder
	err := &control.Refused{Code: 999, Message: "what a newer leader says"}
	got := talking(&log).explain(err)
	compareOutcome(t, got, outcome{hidden, codes.Internal, 1})
	requireHidden(t, got, log.String(), err)
}

func TestAnUnknownErrorIsNotShown(t *testing.T) {
	var log strings.Builder
	err := errors.New("open /srv/secret-place/token: permission denied")
	got := talking(&log).explain(err)
	compareOutcome(t, got, outcome{kind.Internal, codes.Internal, 1})
	requireHidden(t, got, log.String(), err)
}

func TestErrorsCarryTheirFacts(t *testing.T) {
	for err, want := range map[error]map[string]string{
		&guard.VersionError{Err: guard.ErrKeyState, Key: "k", Version: 2}: {"key": "k", "version": "2"},
		&control.UnreachableError{Node: "n2", Err: io.EOF}:                {"cause": "unreachable", "peer": "n2"},
		guard.ErrNoLease:  {"cause": "no-lease"},
		guard.ErrNotFound: {},
	} {
		err = fmt.Errorf("conclave pki: %w", err)
		got := talking(io.Discard).explain(err)
		want[kind.MetaNode] = "n7"
		if !maps.Equal(want, kind.Metadata(got)) || got.Error() != err.Error() {
			t.Errorf("%q became %q with %v", err, got, kind.Metadata(got))
		}
	}
}

func TestPendingNamesIndexAndNodes(t *testing.T) {
	for _, wrap := range []func(error) error{
		func(err error) error { return err },
		func(err error) error { return fmt.Errorf("waiting: %w", errors.Join(err, context.DeadlineExceeded)) },
	} {
		err := wrap(&control.PendingError{Index: 4711, Pending: []fsm.NodeID{"n2", "n3"}})
		got := talking(io.Discard).explain(err)
		compareOutcome(t, got, outcome{kind.BarrierPending, codes.DeadlineExceeded, 6})
		want := map[string]string{kind.MetaNode: "n7", kind.MetaIndex: "4711", kind.MetaPending: "n2,n3"}
		if diff := cmp.Diff(want, kind.Metadata(got)); diff != "" {
			t.Error(diff)
		}
		if !strings.Contains(got.Error(), "recorded at index 4711, but not in force everywhere yet: waiting for n2, n3") {
			t.Errorf("a caller reads %q", got)
		}
	}
}

func TestNodesAndClientsAgreeOnWhenToTryAnotherNode(t *testing.T) {
	for name, c := range outcomes {
		switch c.want.kind {
		case kind.Unsupported, kind.Deadline: // a node tries another for these, and a client has already had that done for it
		default:
			if want := c.want.kind == kind.Unavailable || c.want.kind == kind.Sealed; control.TryAnother(c.err) != want {
				t.Errorf("%s is %s for a client, and TryAnother says %t", name, c.want.kind, !want)
			}
		}
	}
}

// TestTheMoreSpecificErrorWins: what two sentinels wrap each other into is told by the one that decides what a person does next.
func TestTheMoreSpecificErrorWins(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want kind.Kind
	}{
		"a share refused, the report late":   {errors.Join(control.ErrShare, context.DeadlineExceeded), kind.Denied},
		"asking the leader took too long":    {fmt.Errorf("%w: %w", guard.ErrUnavailable, context.DeadlineExceeded), kind.Unavailable},
		"the leader could not say not found": {fmt.Errorf("%w: %w", guard.ErrUnavailable, control.ErrUnavailable), kind.Unavailable},
		"a bad argument to the token":        {fmt.Errorf("%w: %w", control.ErrInvalid, hsm.ErrInput), kind.InvalidArgument},
		"a refusal that wraps a deadline":    {errors.Join(&control.Refused{Code: fsm.CodeLimit, Message: "full"}, context.Canceled), kind.Limit},
	} {
		t.Run(name, func(t *testing.T) {
			if got := kind.Of(talking(io.Discard).explain(c.err)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// TestEveryExportedErrorHasARow reads the packages whose errors come through a call. A new sentinel fails here until somebody
// decides what it looks like outside.
func TestEveryExportedErrorHasARow(t *testing.T) {
	for _, dir := range []string{"vault/control", "vault/guard", "vault/policy", "vault/custody/ceremony", "hsm"} {
		for _, name := range exportedErrors(t, "../../"+dir) {
			if _, ok := outcomes[filepath.Base(dir)+"."+name]; !ok {
				t.Errorf("%s.%s has no row in the table of this test", filepath.Base(dir), name)
			}
		}
	}
}

func exportedErrors(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range files {
		if !strings.HasSuffix(f, "_test.go") {
			names = append(names, errorsOf(t, f)...)
		}
	}
	if len(names) == 0 {
		t.Fatalf("no exported error in %s", dir)
	}
	return names
}

func errorsOf(t *testing.T, file string) []string {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	ast.Inspect(parsed, func(n ast.Node) bool {
		if v, ok := n.(*ast.ValueSpec); ok {
			for _, name := range v.Names {
				if strings.HasPrefix(name.Name, "Err") {
					names = append(names, name.Name)
				}
			}
		}
		return true
	})
	return names
}
