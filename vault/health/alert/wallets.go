package alert

import (
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func unsafeRescues(f Facts) []calendar.Entry { return about(wallet.WithUnsafeRescue(f.State)...) }
