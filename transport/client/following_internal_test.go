package client

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestASignerFollowsThePrimaryVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var primary int
		var failure error
		f := Following[int]{fetch: func() (int, error) { return primary, failure }}
		for _, step := range []struct {
			after         time.Duration
			primary, want int
			failure       error
		}{{0, 1, 1, nil}, {time.Second, 2, 1, nil}, {followWithin, 0, 0, io.EOF}, {0, 2, 2, nil}} {
			time.Sleep(step.after)
			primary = step.primary
			failure = step.failure
			if got, err := f.Current(); got != step.want || !errors.Is(err, failure) {
				t.Errorf("%+v: version %d, %v", step, got, err)
			}
		}
	})
}
