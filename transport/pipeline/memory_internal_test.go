package pipeline

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/policy"
)

func connected(t *testing.T, name string) *visitor {
	lost := func(error) { t.Errorf("%s lost a connection", name) }
	return &visitor{name: name, who: policy.Principal{ID: fsm.Actor(name)}, exit: &exit{end: lost}}
}

// onlyKnown knows every certificate but the one with the serial number "forged".
func onlyKnown(p policy.Principal) error {
	if p.Serial == "forged" {
		return policy.ErrUnauthenticated
	}
	return nil
}

func TestMemoryIsNotChargedToAClaimedName(t *testing.T) {
	m, owner, impostor := newMemory("n1", 100, onlyKnown), connected(t, "ada"), connected(t, "ada")
	ended := false
	impostor.who.Serial, impostor.exit.end = "forged", func(error) { ended = true }
	m.add(owner, 5)
	m.add(impostor, 80)
	if _, err := m.hold(owner, 5); err != nil {
		t.Errorf("the name's owner: %v", err)
	}
	if m.add(impostor, 20); !ended {
		t.Error("the impostor keeps its connection")
	}
}

func TestOnlyTheHeaviestIdentitysRequestsAreRefused(t *testing.T) {
	m, heavy := newMemory("n1", 100, onlyKnown), connected(t, "heavy")
	free, err := m.hold(heavy, 70)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.hold(heavy, 10); kind.Of(err) != kind.Limit || kind.Metadata(err)[kind.MetaRetryAfter] == "" {
		t.Errorf("beyond three quarters: %v", err)
	}
	if _, err := m.hold(connected(t, "light"), 10); err != nil {
		t.Errorf("another identity: %v", err)
	}
	free()
	if _, err := m.hold(heavy, 10); err != nil || m.bytes != 20 {
		t.Errorf("after its request has ended: %v, with %d bytes held", err, m.bytes)
	}
}

func TestStreamsGetHalfOfTheMemory(t *testing.T) {
	m := newMemory("n1", 8*streamBytes, onlyKnown)
	var frees []func()
	for i, c := range []struct {
		who  string
		fits bool
	}{{"a", true}, {"a", true}, {"a", false}, {"b", true}, {"c", true}, {"d", false}} {
		free, err := m.holdStream(connected(t, c.who))
		if (err == nil) != c.fits {
			t.Fatalf("stream %d, of %s: %v", i, c.who, err)
		}
		if c.fits {
			frees = append(frees, free)
		}
	}
	for _, free := range frees {
		free()
	}
	if m.bytes != 0 || m.open != 0 || len(m.streams) != 0 {
		t.Errorf("left: %d bytes, %d streams, %v", m.bytes, m.open, m.streams)
	}
}

func TestALaneHasAFractionOfACore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, done, end := newRates("n1", 1.5, nil, nil), make(chan int), time.Now().Add(time.Second)
		const callers = 8
		for range callers {
			go func() {
				calls := 0
				for ; time.Now().Before(end); calls++ {
					leave, _ := r.enterLane(t.Context(), "one") // the context outlasts the test
					<-time.After(time.Millisecond)
					leave()
				}
				done <- calls
			}()
		}
		calls := 0
		for range callers {
			calls += <-done
		}
		if calls < 1480 || calls > 1540 {
			t.Errorf("%d calls of a millisecond in a second of 1.5 cores", calls)
		}
	})
}
