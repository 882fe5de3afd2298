package kind

// Names of the metadata that a wallet adds when it does not sign. Nodes before release 0.5 send none of them.
const (
	// MetaRefusal is RefusalSignedAlready, RefusalLater or RefusalNever. An error without it does not say whether the transaction was signed.
	MetaRefusal = "refusal"
	// MetaSignedWithdrawal is a withdrawal id in the request that the wallet has signed before. It can come with any refusal.
	MetaSignedWithdrawal = "signed_withdrawal"
	// MetaSignedTransaction is the id of that withdrawal's latest transaction, which the chain may execute.
	MetaSignedTransaction = "signed_transaction"
)

// The values of MetaRefusal.
const (
	RefusalSignedAlready = "signed-already" // another transaction pays this withdrawal: do not ask again
	RefusalLater         = "later"          // build the transaction again after a wait, an approval or a release
	RefusalNever         = "never"          // waiting does not help: the request or the rules must change
)
