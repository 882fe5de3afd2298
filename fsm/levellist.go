package fsm

// This file lists every rule that depends on the feature level, both in fsm and in the packages that import it. Actions and stored fields
// are not listed here, because each declares its own level. A feature is not listed either if Apply has no rule for it, and
// only a cluster that serves applications can use it.

// FeatureLevel is the newest feature level that this release understands. A new cluster starts at this level. An existing cluster stays at
// the level that its log records while its nodes are upgraded one by one, and a log entry then raises the level.
//
// Once a level has shipped in a release, its rules must not change, even if it is still the newest level. cmd/e2e/releases lists the
// releases, and its README says how to start the next level. levelneeds.go explains how to make a command, a field or a rule depend on a
// level.
const (
	FeatureLevel = 7
	oldestLevel  = 1
)

// Level 2 belongs to release 0.3.
const (
	// importedCALevel is the feature level from which the key of a CA can be imported.
	importedCALevel = 2

	// walletLevel is the feature level that introduced wallets.
	walletLevel = 2

	// ProviderSecretLevel is the feature level from which the cluster stores the secrets of an identity provider.
	ProviderSecretLevel = 2

	// UnknownGroupsLevel is the feature level from which a login session can record that some of the user's groups were left out, or that
	// the user's groups are unknown.
	UnknownGroupsLevel = 2

	// ForeignNamesLevel is the feature level from which names from an identity provider may be long or contain special characters (see
	// isPlainName). From this level on, denying a name also denies every other spelling of that name.
	ForeignNamesLevel = 2

	// alikeNamesLevel is the feature level from which a restriction on an external identity applies to its name in any letter case.
	alikeNamesLevel = 2

	// AWSCredentialLevel is the feature level from which a token can be an AWS credential.
	AWSCredentialLevel = 2

	// SealedKeystoreLevel is the feature level from which a device can seal a node's keystore.
	SealedKeystoreLevel = 2

	// CardsLevel is the feature level from which every node supports the request that collects custodians' cards.
	CardsLevel = 2

	// UsageCountsLevel is the feature level from which a single record in a usage log can stand for several uses.
	UsageCountsLevel = 2

	// emptyBlocksLevel is the feature level from which an empty list of reserved blocks of uses is stored as nil. The state's digest
	// distinguishes an empty list from nil, but a snapshot may not.
	emptyBlocksLevel = 2
)

// Level 3 belongs to release 0.4.
const (
	// admissionLevel is the feature level from which an imported key can be admitted to a hardware-only class.
	admissionLevel = 3

	// steadyBasisLevel is the feature level from which unrelated changes no longer make an approval request outdated. A request's basis is
	// a hash of the state that the request depends on. From this level on, the basis treats nil and empty lists alike, and ignores
	// lockdowns that do not affect the command. Below this level, a lockdown of any key makes requests outdated.
	steadyBasisLevel = 3

	// bindByNameLevel is the feature level from which an existing provider can change to binding by name.
	bindByNameLevel = 3

	// copiesLevel is the feature level from which a key records where its versions were exported to.
	copiesLevel = 3

	// strictKindLevel is the feature level from which a key refuses every operation that is not listed in its KeyKind.Uses.
	strictKindLevel = 3

	// LeaseLevel is the feature level from which the state holds the length of serving leases.
	LeaseLevel = 3

	// namedLockdownLevel is the feature level from which, if a change takes a key out of a lockdown, the approval request and the event
	// name that lockdown.
	namedLockdownLevel = 3

	// MisuseLevel is the feature level from which the state records suspicious attempts, which raise alerts. See Misuse.
	MisuseLevel = 3

	// objectRepairLevel is the feature level from which officers can rename KMIP objects, and from which cancelling an object's destruction
	// makes the object active again.
	objectRepairLevel = 3

	// PostQuantumLevel is the feature level from which nodes and custodians publish post-quantum keys.
	PostQuantumLevel = 3

	// presumedLevel is the feature level from which a key's record of uses stores two amounts separately: the uses that are known, and the
	// uses that are only presumed after a restore or recovery.
	presumedLevel = 3

	// ReleaseLimitsLevel is the feature level from which releasing the keys that are held after a restore can also free their usage limits.
	ReleaseLimitsLevel = 3

	// tronSolanaLevel is the feature level from which a wallet can be on Tron or Solana.
	tronSolanaLevel = 3

	// shortDestinationLevel is the feature level from which the destination of a wallet's transaction can be as short as a symbol. Earlier
	// levels need an address of more than 16 characters.
	shortDestinationLevel = 3

	// WayOutLevel is the feature level from which Apply enforces the invariants for wallets that vault/wallet/DESIGN.md lists.
	WayOutLevel = 3

	// SeedLevel is the feature level from which each node's HSM token has a seed. No seed is created below this level, because the node
	// must still be able to return to release 0.3.
	SeedLevel = 3

	// HybridLevel is the feature level from which connections between nodes must use a hybrid post-quantum key exchange. Every node that
	// understands this level already offers such an exchange, so no connection between members is still classical when the level is raised.
	HybridLevel = 3

	// BackupChangesLevel is the feature level from which the files of restrictions, which are saved beside the backups, also contain the
	// events of other changes. A restore uses these events to list the changes that the backup lacks. Earlier releases refuse such a file,
	// because they expect every event in it to carry a command.
	BackupChangesLevel = 3

	// ApplianceLevel is the feature level from which a user's certificate can outlast MaxCertificateLife, for an appliance
	// that cannot renew it.
	ApplianceLevel = 3

	// DatacenterMoveLevel is the feature level from which a node can change its datacenter.
	DatacenterMoveLevel = 3
)

// Level 4 belongs to release 0.5.
const (
	// deactivationMarkLevel is the feature level from which KeyVersion.DeactivatedByCommand is recorded.
	deactivationMarkLevel = 4
)

// Level 5 belongs to release 0.6.
const (
	// FinishedLevel is the feature level from which a key version can be finished, which means that no data needs it any more. See
	// "Dependants, sign-offs and the schedule" in DESIGN.md.
	FinishedLevel = 5

	// reappointmentLevel is the feature level from which custodians can reappoint approvers.
	reappointmentLevel = 5

	// ScopedDenyLevel is the feature level from which a user can log in although their groups are unknown (GroupsUnknown) and a deny rule
	// names one of the provider's groups. Earlier levels refuse that login.
	ScopedDenyLevel = 5
)

// Level 6 belongs to release 0.7.
const (
	// GenerationsLevel is the feature level from which three rules for CAs apply. A CA whose certificate is revoked stays stopped. A
	// version that is certified by hand can publish its CRL before it issues. Replicas refuse a renewal under a different root.
	GenerationsLevel = 6

	// KeptLevel is the feature level from which a key version is kept if there is evidence that it is still needed, even if a sign-off or
	// another Statement says that it is finished. See "Kept versions" in DESIGN.md. From this level on, issuing a credential to an identity
	// that may sign off versions also needs the approvals that a destruction needs.
	KeptLevel = 6

	// agreementLevel is the feature level from which deactivating a version does not stop its key agreements. An agreement then counts as
	// processing existing data, because the recipient needs it to decrypt.
	agreementLevel = 6
)

// Level 7 belongs to release 1.0.0-rc.2.
const (
	// HoldLevel is the feature level from which a call holds a destruction that a person has ordered, and from which such an order is
	// refused for a version that may still be needed: see personalorder.go. From this level on, Apply lets no job end a hold.
	HoldLevel = 7

	// RetirementLevel is the feature level from which one command retires the old versions of a folder: see retirement.go.
	RetirementLevel = 7

	// MoveLevel is the feature level from which a key can be moved from another vault: see move.go.
	MoveLevel = 7

	// StableMACLevel is the feature level from which replicas refuse the rotation of an HMAC key by a built-in class: see stablemac.go.
	StableMACLevel = 7

	// UnrecordedLevel is the feature level from which an SSH CA provides for certificates that the state has no record of: a deactivation
	// records KeyVersion.TrustedUntil, and a revocation can consist of KRL entries. See issuerssh.go.
	UnrecordedLevel = 7

	// retryAfterLevel is the feature level from which a refusal by the limit on requests says when it passes: see Result.RetryAfter.
	retryAfterLevel = 7

	// stolenMasterLevel is the feature level from which the removal of a stolen node is recorded in Master.Stolen, and from
	// which a node can be reported as stolen while it is being removed.
	stolenMasterLevel = 7
)
