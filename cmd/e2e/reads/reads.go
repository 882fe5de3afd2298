// Package reads lists every command and page of the console that only reads from a cluster. BenchmarkReads in
// cmd/conclave measures them, and a test there keeps the lists complete.
//
// A line that begins with a slash is a page. $OUT stands for a new file, $SERIAL for a certificate of pki/root, and
// $REQUEST for an open request.
package reads

// The reads, by their cost.
var (
	// Small reads have an answer of the same size in any catalog, and must have about the same cost.
	Small = []string{
		"alerts", "aws credential list", "ca certificates pki/root", "ca chain pki/root", "ca crl pki/root",
		"ca get pki/root $SERIAL", "ca list", "ca show pki/root", "can-i encrypt shop/cards", "ceremony list",
		"ceremony minutes --out $OUT", "ceremony status", "class list", "class show standard", "client-cert authority",
		"client-cert list", "client-cert trusted", "doctor", "export --prefix shop/", "grant history", "grant list --path shop",
		"group list", "incident shop/cards", "key dependants shop/cards", "key dependants --ending-within 30d",
		"key history shop/cards", "key list --limit 50", "key list --prefix shop/", "key list --state suspended",
		"key list --state destroyed", "key public shop/receipts", "key show shop/cards", "kmip folder kmip/db", "kmip list",
		"level show", "lockdown list", "log checkpoint", "log keys", "log list --limit 50",
		"log list --subject key/shop/cards", "log prove shop/cards --out $OUT", "node can-restart n1", "node list",
		"passkey address", "passkey list", "provider list", "report inventory --prefix shop/",
		"report migration shop/receipts", "request list", "request rules", "request show $REQUEST", "status",
		"tang list", "tang show disk", "token list", "usage list --key shop/cards", "wallet address treasury",
		"wallet address-list", "wallet history treasury", "wallet list", "wallet rules treasury", "wallet show treasury",
		"who-can encrypt shop/cards", "whoami", "why encrypt shop/cards",

		"/", "/keys", "/keys?folder=shop", "/keys?state=suspended", "/key?name=shop/cards",
		"/change?name=shop/cards&do=suspend", "/incident?name=shop/cards", "/wallets", "/wallet?name=treasury", "/people",
		"/grants", "/ceremonies", "/requests", "/request?id=$REQUEST", "/log", "/log?subject=key/shop/cards",
		"/proof?name=shop/cards", "/you", "/usage", "/create", "/setting?name=shop/cards&set=owner", "/usage.csv",
		"/passkeys",
	}
	// Searches have a small answer, and look at every key or event for it.
	Searches = []string{
		"grant list", "status -o json", "key list --class critical", "key list --label team=none", "key dependants --old",
		"log list --action key.suspend", "who-can encrypt *", "/keys?q=nothing", "/keys?sort=-last-used",
		"report calendar", "/calendar",
		"/log.csv?action=key.suspend", // the whole log exceeds the limits of a download
	}
	// Whole reads have an answer that covers the catalog or the log.
	Whole = []string{
		"export", "key list", "log list", "log export --out $OUT", "log verify", "report inventory",
		"report inventory -o json", "report inventory --csv", "report access",
		"report compliance --profile pci-dss-4 --out $OUT", "backup save $OUT", "/keys.csv",
	}
)

// Setup creates what the reads name. It needs the file rules.yaml with the text Rules.
var Setup = []string{
	"key create shop/cards --algorithm aes-256-gcm", "key create shop/receipts --algorithm ecdsa-p256",
	"encrypt shop/cards", "key create shop/old --algorithm aes-256-gcm", "key suspend shop/old --reason test",
	"tang create disk --from 127.0.0.0/8", "ca create pki/root --subject CN=Root",
	"ca template set pki/root web --allow dns:*.example.com --usage server --life 30d",
	"ca issue pki/root --template web --name www.example.com --out www", "kmip create one --folder kmip/db",
	"wallet create treasury --chain ethereum --rules rules.yaml", "request require rotate 1", OpensRequest,
}

// OpensRequest is the line of Setup that ends by waiting for approval.
const OpensRequest = "key rotate shop/cards"

// Rules are those of the wallet.
const Rules = "{period: 1h, chains: [{chain_id: 1, fees: {per_transaction: '1', per_period: '1'}, " +
	"limits: [{asset: ETH, to: any, per_period: '5'}]}]}"

// Variables has the command that prints the value of each variable but $OUT, after Setup.
var Variables = map[string]string{
	"SERIAL": "ca certificates pki/root --field items.0.serial", "REQUEST": "request list --field items.0.id",
}
