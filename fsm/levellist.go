package fsm

// This file lists every rule that depends on the feature level, in fsm and above it. Actions and stored fields declare their own levels.

// FeatureLevel is the newest level that this release understands, and the level at which a new cluster starts. A cluster is upgraded
// node by node at the level that its log records, and a log entry then raises the level. A level is frozen once a release has it,
// even if it is the newest level. cmd/e2e/releases lists the releases, and its README says how to open the next level. See
// levelneeds.go for how a command, a field or a rule is put behind a level.
const (
	FeatureLevel = 6
	oldestLevel  = 1
)

// Level 2 belongs to release 0.3.
const (
	// importedCALevel is the feature level from which the key of a CA can be imported.
	importedCALevel = 2

	// walletLevel is the feature level that introduced wallets.
	walletLevel = 2

	// ProviderSecretLevel is the feature level from which the cluster stores a provider's secrets.
	ProviderSecretLevel = 2

	// UnknownGroupsLevel is the feature level from which a session records that groups were omitted or are unknown.
	UnknownGroupsLevel = 2

	// ForeignNamesLevel is the feature level from which a provider's names need not be plain, and a denial matches every
	// spelling.
	ForeignNamesLevel = 2

	// alikeNamesLevel is the feature level from which a restriction reaches an external name in any letter case.
	alikeNamesLevel = 2

	// AWSCredentialLevel is the feature level from which a token can be an AWS credential.
	AWSCredentialLevel = 2

	// SealedKeystoreLevel is the feature level from which a device can seal a node's keystore.
	SealedKeystoreLevel = 2

	// CardsLevel is the feature level from which every node knows the call that collects custodians' cards.
	CardsLevel = 2

	// TemplateNamesLevel is the feature level from which a template can have uncommon subject attributes and kinds of
	// names.
	TemplateNamesLevel = 2

	// LongNonceLevel is the feature level from which a ciphertext can have the 16-byte IV that some HSMs generate.
	LongNonceLevel = 2

	// UsageCountsLevel is the feature level from which a usage log can have records that count several uses.
	UsageCountsLevel = 2

	// emptyBlocksLevel is the feature level from which an empty list of reserved blocks is stored as none.
	emptyBlocksLevel = 2
)

// Level 3 belongs to release 0.4.
const (
	// admissionLevel is the feature level from which a hardware-only class can take an imported key.
	admissionLevel = 3

	// steadyBasisLevel is the feature level from which the basis of a request ignores whether an empty list is nil, and
	// lockdowns that do not concern the command. Below it, a lockdown of any key makes requests outdated.
	steadyBasisLevel = 3

	// bindByNameLevel is the feature level from which an existing provider can change to binding by name.
	bindByNameLevel = 3

	// copiesLevel is the feature level from which a key records where its versions were exported to.
	copiesLevel = 3

	// strictKindLevel is the feature level from which every use that a kind's row does not list is refused.
	strictKindLevel = 3

	// LeaseLevel is the feature level from which the state holds the length of serving leases.
	LeaseLevel = 3

	// namedLockdownLevel is the feature level from which a request and an event name the lockdowns that a key leaves.
	namedLockdownLevel = 3

	// MisuseLevel is the feature level from which the state records attempts that raise an alert.
	MisuseLevel = 3

	// objectRepairLevel is the feature level from which officers can rename objects, and a cancelled destruction makes an object
	// active again.
	objectRepairLevel = 3

	// PostQuantumLevel is the feature level from which nodes and custodians publish post-quantum keys.
	PostQuantumLevel = 3

	// presumedLevel is the feature level from which a record keeps what is presumed apart from what is known.
	presumedLevel = 3

	// ReleaseLimitsLevel is the feature level from which ending the hold on keys after a restore can also free their usage limits.
	ReleaseLimitsLevel = 3

	// tronSolanaLevel is the feature level from which a wallet can be on Tron or Solana.
	tronSolanaLevel = 3

	// shortDestinationLevel is the feature level from which a destination can be as short as a symbol.
	shortDestinationLevel = 3

	// WayOutLevel is the feature level from which Apply keeps the invariants in vault/wallet/DESIGN.md. Below it, see
	// Wallets.Vet.
	WayOutLevel = 3

	// SeedLevel is the feature level from which a token has a seed. Below it, the node must be able to return to release
	// 0.3.
	SeedLevel = 3

	// HybridLevel is the feature level from which connections between nodes need a hybrid key exchange. Every node that
	// understands this level offers one, so no connection between members is classical when the level is raised.
	HybridLevel = 3

	// CloudExportLevel is the feature level from which every node knows the formats in which keys are exported to clouds.
	CloudExportLevel = 3

	// BackupChangesLevel is the feature level from which a file of restrictions also has the events of other changes, so that a
	// restore can name the changes that it lacks. Earlier releases expect a command in every event, and refuse a file of this level.
	BackupChangesLevel = 3

	// ApplianceLevel is the feature level from which a user's certificate can outlast MaxCertificateLife, for an appliance
	// that cannot renew it.
	ApplianceLevel = 3

	// DatacenterMoveLevel is the feature level from which a node can change its datacenter.
	DatacenterMoveLevel = 3
)

// Level 4 belongs to release 0.5.
const (
	// deactivationMarkLevel introduced KeyVersion.DeactivatedByCommand.
	deactivationMarkLevel = 4

	// validityLevel is the feature level from which the cluster records a transaction's Validity.
	validityLevel = 4

	// warningsLevel is the feature level from which a request keeps the warnings about a wallet's transaction.
	warningsLevel = 4
)

// Level 5 belongs to release 0.6.
const (
	// FinishedLevel is the feature level from which a version can be finished. See "Dependants, sign-offs and the
	// schedule" in DESIGN.md.
	FinishedLevel = 5

	// reappointmentLevel is the feature level from which custodians can reappoint approvers.
	reappointmentLevel = 5

	// ScopedDenyLevel is the feature level from which a deny rule for a group no longer refuses logins with GroupsUnknown.
	ScopedDenyLevel = 5
)

// Level 6 belongs to release 0.7.
const (
	// GenerationsLevel is the feature level from which a revoked CA stays stopped, a version that is certified by hand can
	// publish before it issues, and replicas refuse a renewal under another root.
	GenerationsLevel = 6

	// KeptLevel is the feature level from which evidence that a version is needed outranks a Statement that it is finished. See "Kept
	// versions" in DESIGN.md. From this level on, a credential for a holder of sign-off also needs the approvals to destroy.
	KeptLevel = 6

	// agreementLevel is the feature level from which a key agreement counts as processing, because the recipient needs it
	// to open data.
	agreementLevel = 6
)
