package transit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
)

func TestOneRSAKeyIsMadeAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		turn, began := New(nil, nil, nil).(*door).rsaKeys, time.Now()
		turn <- struct{}{}
		if _, err := turn.generate(t.Context(), 1024); kind.Of(err) != kind.Limit || time.Since(began) != maxWaitForRSA {
			t.Errorf("while another is being made: %v after %s", err, time.Since(began))
		}
		<-turn
		for range 2 {
			if _, err := turn.generate(t.Context(), 1024); err != nil {
				t.Error(err)
			}
		}
	})
}
