package since

// The features that code refers to. Each is also in releases.
const (
	RefuseSignatures   Feature = "ChangeKeyRequest.refuse_signatures"
	ExportDestination  Feature = "ExportKeyRequest.destination"
	ChainedCertificate Feature = "IssueCertificateRequest.chained"
	ListDependants     Feature = "Keys.ListDependants"
	UsesOfVersion      Feature = "ReplayUsesRequest.version"
	Fitness            Feature = "NodeStatus.fitness"
	ExportWarnings     Feature = "ExportKeyReply.warnings"
	SignOff            Feature = "Keys.SignOff"
	Reopen             Feature = "KEY_ACTION_REOPEN"
	IfFinished         Feature = "ChangeKeyRequest.if_finished"
	AutoRenew          Feature = "SetIssuerRequest.auto_renew"
	Remainder          Feature = "VersionDependants.remainder"
	Bundles            Feature = "GetPublishedRequest.file=bundle" // all roots of a CA, or all CRLs of its chain
	SignOffVersion     Feature = "SignOffRequest.version"
	PublishFirst       Feature = "SetIssuerRequest.publish_before"
	Inherit            Feature = "IssueAuthorityRequest.inherit"
	RevokedAuthority   Feature = "IssuedReply.authority"
	SelfSignature      Feature = "SignRequest.scheme=openpgp-self-signature"
	EitherRight        Feature = "ExplainRequest.action=key.withdraw-sign-off" // the right to destroy counts too
	StorageChecks      Feature = "StatusRequest.check_hosts=true"              // it also checks the storage and the PIN
	CompareReplicas    Feature = "StatusRequest.compare_replicas"
	ListOwnCredentials Feature = "Cluster.ListOwnCredentials"
)

type release struct {
	number string
	level  uint32 // the newest feature level that it understands
	added  []Feature
}

// releases has every RPC, request field and enum value of a request that is newer than release 0.2, the oldest that can share a
// cluster with this one. What arrived together with its RPC or its enclosing field needs no row. A field of a reply, or a value of
// a field, has a row only if code asks about it. cmd/conclave/since_test.go compares the rows with what each release really had.
var releases = []release{
	{"0.2", 1, nil},
	{"0.3", 2, []Feature{
		// RPCs
		"Keys.ResolveKey", "Keys.GetMount", "Keys.ListMounts", "Keys.SetMount", "Crypto.GetTangAdvertisement",
		"Crypto.RecoverTang", "Crypto.Batch", "Crypto.Stream", "Objects.CreateObject", "Objects.GetObject",
		"Objects.FetchObject", "Objects.LocateObjects", "Objects.UpdateObject", "Objects.DestroyObject",
		"Objects.RestoreObject", "Access.AnalyseIncident", "Access.AnalyseDismissal", "Logins.RelayLogin",
		"Logins.ExchangeToken", "Issuers.CheckIssuer", "Wallets.CreateWallet", "Wallets.GetWallet", "Wallets.ListWallets",
		"Wallets.GetWalletAddress", "Wallets.SetWalletRules", "Wallets.ReleaseWallet", "Wallets.ConfirmWalletBackup",
		"Wallets.SignTransaction", "Wallets.CheckTransaction", "Wallets.WalletHistory", "Ceremonies.CollectCards",
		"Ceremonies.OfferCard",
		// Requests
		"CreateKeyRequest.derived", "CreateKeyRequest.convergent", "CreateKeyRequest.no_rotation",
		"CreateKeyRequest.tang_networks", "ListKeysRequest.order_by", "CreateTokenRequest.aws_secret",
		"Provider.authorized_parties", "Provider.trust_email", "Provider.redirect_uri", "Provider.jwks_url",
		"Provider.jwks", "Provider.client_secret", "Provider.discovery_token", "Provider.has_client_secret",
		"Provider.has_discovery_token", "IssueAuthorityRequest.uris", "RevokeIssuedRequest.imported_version",
		"ListEventsRequest.newest_first", "ListEventsRequest.except_actions",
	}},
	{"0.4", 3, []Feature{
		// RPCs
		"Objects.EncryptObject", "Objects.DecryptObject", "Objects.RenameObject", "Objects.ImportObject",
		"Objects.GetObjectFolder", "Objects.SetObjectFolder", "Cluster.AcknowledgeAlert", "Approvals.ListPasskeys",
		"Approvals.AddPasskey", "Approvals.RevokePasskeys", "Approvals.SetPasskeyAddress", "Wallets.ChangeAddressList",
		"Wallets.GetAddressLists", "Wallets.SetWalletRescue",
		// Requests
		"ListKeysRequest.kinds", "ListKeysRequest.owner", RefuseSignatures, "ReleaseKeysRequest.limits",
		"UpdateKeyRequest.decoy", "UpdateKeyRequest.tang_networks", "CreateImportKeyRequest.any_form",
		"ImportKeyRequest.form", "ExportKeyRequest.cloud", ExportDestination, "Mount.options", "Mount.settings",
		"Approval.passkeys", "VerifyRequest.strict", "VerifyMacRequest.strict", "ChangeObjectRequest.hide",
		ChainedCertificate, "Provider.userinfo", "Provider.renewable_for", "DecideRequestRequest.passkey",
		"GetProviderRequest.check_keys", "LoginRequest.access_token", "GetIssuerRequest.templates_only",
		"GetIssuerRequest.local", "Template.key_type", "RevokeIssuedRequest.ignore_expired", "WalletRules.deny_lists",
		"WalletRules.stop_after_refusals", "WalletRules.change_addresses", "WalletRules.multisig_descriptor",
		"WalletApprovers.passkeys", "ChainRules.batches", "ChainRules.counted_safes", "WalletLimit.approval_above",
		"WalletLimit.without_approval", "WalletLimit.per_client", "WalletLimit.per_destination", "WalletLimit.allow_lists",
		"SignTransactionRequest.withdrawals", "SignTransactionRequest.reason", "SignTransactionRequest.recipients",
		"Confirmation.to", "Confirmation.amount", "WalletHistoryRequest.newest_first", "CommitEntropyRequest.recipient",
		"CommitEntropyRequest.recipient_signature",
	}},
	{"0.5", 4, []Feature{
		// RPCs
		ListDependants,
		// Requests
		"ChangeKeyRequest.override_in_use", "Class.protect_in_use", "StatusRequest.skip_digests", UsesOfVersion,
		"ReplayUsesRequest.summary", "AnalyseIncidentRequest.version", "ListUsesRequest.version", "ListUsesRequest.summary",
		// Replies and values
		Fitness, ExportWarnings,
	}},
	{"0.6", 5, []Feature{
		// RPCs
		SignOff, "Keys.WithdrawSignOff", "Cluster.ListCalendar",
		// Requests
		IfFinished, Reopen, "Class.data_lifetime", "Class.publish_before", "Class.auto_destroy",
		"StatusRequest.check_hosts", "ReplayUsesRequest.prefix", AutoRenew, "SetIssuerRequest.renewal_life",
		"CheckIssuerRequest.auto_renew", "StartAppointmentRequest.approvers",
		// Replies and values
		Remainder, Bundles,
	}},
	{"0.7", 6, []Feature{
		// Requests
		"ChangeKeyRequest.unless_kept", SignOffVersion, "AgreeRequest.reason", "NODE_ACTION_REMOVE_IF_SAFE", PublishFirst,
		Inherit, "RequestCertificateRequest.inherit_subject",
		// Replies and values
		RevokedAuthority, SelfSignature, EitherRight, StorageChecks,
	}},
	{"1.0", 6, []Feature{
		// Requests
		CompareReplicas, "GetKeyRequest.brief",
		// RPCs
		ListOwnCredentials,
	}},
}
