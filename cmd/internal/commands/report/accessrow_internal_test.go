package report

import (
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

func TestARowPrintsLikeTheJSONOfItsRight(t *testing.T) {
	printed := func(row cli.Object) [4]string {
		asJSON, errJSON := cli.Encode(row)
		asYAML, errYAML := cli.EncodeYAML(row)
		if err := errors.Join(errJSON, errYAML); err != nil {
			t.Fatal(err)
		}
		return [4]string{string(asJSON), string(asYAML), cli.Look{}.Cell(row), cli.Look{Wide: true}.Cell(row)}
	}
	for _, r := range []right{
		{Actions: []string{}, Rules: []string{}, Needs: []string{}},
		{
			Who: "bob", Key: "shop/cards", State: "active", KeyKind: "key", Kind: "use", Actions: []string{"encrypt", "decrypt"},
			May: "sometimes", Through: "grant g1", Why: `only with "a<b"`, Rules: []string{"g1"}, Needs: []string{"unknown"},
			LastUsed: new(time.Unix(1_800_000_000, 500).UTC()), Count: 1 << 63, Used: "yes",
		},
	} {
		want, err := cli.DocumentOf(r)
		if err != nil {
			t.Fatal(err)
		}
		if got := printed(r.row()); got != printed(want) {
			t.Errorf("got  %q\nwant %q", got, printed(want))
		}
	}
}
