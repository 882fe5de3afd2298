package api

import (
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// methods has one row for each RPC. The pipeline refuses to serve an RPC that has none.
var methods = map[string]pipeline.Method{
	vaultpb.Keys_CreateKey_FullMethodName:       {Cost: pipeline.KeyGeneration, Relayed: true},
	vaultpb.Keys_GetKey_FullMethodName:          {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Keys_ResolveKey_FullMethodName:      {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Keys_ListKeys_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_KeyHistory_FullMethodName:      {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_RotateKey_FullMethodName:       {Cost: pipeline.KeyGeneration, Relayed: true},
	vaultpb.Keys_ChangeKey_FullMethodName:       {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_CheckKeyChange_FullMethodName:  {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_GetPublicKey_FullMethodName:    {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Keys_SetBudget_FullMethodName:       {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_ReleaseKeys_FullMethodName:     {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_UpdateKey_FullMethodName:       {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_SetKeyClass_FullMethodName:     {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_CreateImportKey_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_ImportKey_FullMethodName:       {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_GetMount_FullMethodName:        {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Keys_ListMounts_FullMethodName:      {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_SetMount_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Keys_ExportKey_FullMethodName:       {Cost: pipeline.Heavy, Action: fsm.OpExport, Relayed: true},

	vaultpb.Classes_CreateClass_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Classes_GetClass_FullMethodName:    {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Classes_ListClasses_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Classes_UpdateClass_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Classes_DeleteClass_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Classes_CheckClass_FullMethodName:  {Cost: pipeline.Heavy, Relayed: true},

	vaultpb.Crypto_Sign_FullMethodName:            {Cost: pipeline.KeyUse, Action: fsm.OpSign, Relayed: true},
	vaultpb.Crypto_Verify_FullMethodName:          {Cost: pipeline.KeyUse, Action: fsm.OpVerify, Relayed: true},
	vaultpb.Crypto_Mac_FullMethodName:             {Cost: pipeline.KeyUse, Action: fsm.OpMAC, Relayed: true},
	vaultpb.Crypto_VerifyMac_FullMethodName:       {Cost: pipeline.KeyUse, Action: fsm.OpVerifyMAC, Relayed: true},
	vaultpb.Crypto_Encrypt_FullMethodName:         {Cost: pipeline.KeyUse, Action: fsm.OpEncrypt, Relayed: true},
	vaultpb.Crypto_Decrypt_FullMethodName:         {Cost: pipeline.KeyUse, Action: fsm.OpDecrypt, Relayed: true},
	vaultpb.Crypto_GenerateDataKey_FullMethodName: {Cost: pipeline.KeyUse, Action: fsm.OpDataKey, Relayed: true},
	vaultpb.Crypto_Rewrap_FullMethodName:          {Cost: pipeline.KeyUse, Action: fsm.OpRewrap, Relayed: true},
	vaultpb.Crypto_Agree_FullMethodName:           {Cost: pipeline.KeyUse, Action: fsm.OpDerive, Relayed: true},
	vaultpb.Crypto_Encapsulate_FullMethodName:     {Cost: pipeline.KeyUse, Action: fsm.OpEncapsulate, Relayed: true},
	vaultpb.Crypto_Decapsulate_FullMethodName:     {Cost: pipeline.KeyUse, Action: fsm.OpDecapsulate, Relayed: true},
	vaultpb.Crypto_Batch_FullMethodName:           {Cost: pipeline.Items, Relayed: true},
	vaultpb.Crypto_Stream_FullMethodName:          {Cost: pipeline.Items},

	// Not relayed: the caller's address is the credential, and the agent would lend its own.
	vaultpb.Crypto_GetTangAdvertisement_FullMethodName: {Cost: pipeline.KeyUse, Action: fsm.OpTangAdvertise, Anonymous: true},
	vaultpb.Crypto_RecoverTang_FullMethodName:          {Cost: pipeline.KeyUse, Action: fsm.OpTangRecover, Anonymous: true},

	vaultpb.Objects_CreateObject_FullMethodName:  {Cost: pipeline.KeyGeneration, Relayed: true},
	vaultpb.Objects_GetObject_FullMethodName:     {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Objects_FetchObject_FullMethodName:   {Cost: pipeline.KeyUse, Action: fsm.OpFetch, Relayed: true},
	vaultpb.Objects_LocateObjects_FullMethodName: {CostOf: costOfLocate, Relayed: true},
	vaultpb.Objects_UpdateObject_FullMethodName:  {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Objects_DestroyObject_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Objects_RestoreObject_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},

	vaultpb.Cluster_Status_FullMethodName:            {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Cluster_AcknowledgeAlert_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Cluster_ListNodes_FullMethodName:         {Cost: pipeline.Heavy},
	vaultpb.Cluster_CreateJoinToken_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Cluster_IssueCertificate_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Cluster_RevokeCertificate_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Cluster_ListCertificates_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Cluster_CreateToken_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Cluster_RenewToken_FullMethodName:        {Cost: pipeline.Heavy},
	vaultpb.Cluster_RevokeToken_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Cluster_ListTokens_FullMethodName:        {Cost: pipeline.Heavy},
	vaultpb.Cluster_TrustAuthority_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Cluster_DistrustAuthority_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Cluster_DenyForeign_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Cluster_ListTrusted_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Cluster_GetAuthority_FullMethodName:      {Cost: pipeline.Lookup},
	vaultpb.Cluster_ReplaceAuthority_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Cluster_Seal_FullMethodName:              {Cost: pipeline.Heavy},
	vaultpb.Cluster_ChangeNode_FullMethodName:        {Cost: pipeline.Heavy},
	vaultpb.Cluster_RaiseFeatureLevel_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Cluster_SaveBackup_FullMethodName:        {Cost: pipeline.Heavy, Long: true},
	vaultpb.Cluster_ConfirmClock_FullMethodName:      {Cost: pipeline.Heavy},

	vaultpb.Access_ChangeGrants_FullMethodName:     {Cost: pipeline.Heavy},
	vaultpb.Access_ListGrants_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Access_ListGrantChanges_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Access_StartReview_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Access_DecideReview_FullMethodName:     {Cost: pipeline.Heavy},
	vaultpb.Access_ChangeGroup_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Access_ListGroups_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Access_Explain_FullMethodName:          {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Access_WhoCan_FullMethodName:           {Cost: pipeline.Heavy},
	vaultpb.Access_ReplayUses_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Access_AnalyseIncident_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Access_AnalyseDismissal_FullMethodName: {Cost: pipeline.Heavy},

	vaultpb.Approvals_RequireApproval_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Approvals_ListApprovals_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Approvals_ListRequests_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Approvals_GetRequest_FullMethodName:      {Cost: pipeline.Lookup},
	vaultpb.Approvals_DecideRequest_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Approvals_ExecuteRequest_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Approvals_StartLockdown_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Approvals_LiftLockdown_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Approvals_ListLockdowns_FullMethodName:   {Cost: pipeline.Heavy},

	vaultpb.Logins_GetProvider_FullMethodName:    {Cost: pipeline.Lookup, Anonymous: true},
	vaultpb.Logins_Login_FullMethodName:          {Cost: pipeline.Heavy, Anonymous: true},
	vaultpb.Logins_RelayLogin_FullMethodName:     {Cost: pipeline.Heavy, Anonymous: true},
	vaultpb.Logins_ExchangeToken_FullMethodName:  {Cost: pipeline.Heavy, Anonymous: true},
	vaultpb.Logins_GetSelf_FullMethodName:        {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Logins_EnrolFactor_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Logins_AddSecurityKey_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Logins_VerifyFactor_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Logins_ResetFactor_FullMethodName:    {Cost: pipeline.Heavy},

	vaultpb.Issuers_GetIssuer_FullMethodName:          {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Issuers_ListIssuers_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_SetIssuer_FullMethodName:          {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_CheckIssuer_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_SetTemplate_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_DeleteTemplate_FullMethodName:     {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_RequestCertificate_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_IssueAuthority_FullMethodName:     {Cost: pipeline.KeyUse, Action: fsm.OpIssueCA, Relayed: true},
	vaultpb.Issuers_IssueX509_FullMethodName:          {Cost: pipeline.KeyUse, Action: fsm.OpIssue, Relayed: true},
	vaultpb.Issuers_IssueSSH_FullMethodName:           {Cost: pipeline.KeyUse, Action: fsm.OpIssue, Relayed: true},
	vaultpb.Issuers_IssueJWT_FullMethodName:           {Cost: pipeline.KeyUse, Action: fsm.OpIssue, Relayed: true},
	vaultpb.Issuers_GetIssued_FullMethodName:          {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Issuers_ListIssued_FullMethodName:         {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_RevokeIssued_FullMethodName:       {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Issuers_GetPublished_FullMethodName:       {CostOf: costOfPublished, Anonymous: true, Relayed: true},

	vaultpb.Wallets_ConfirmWalletBackup_FullMethodName: {Cost: pipeline.Heavy},

	vaultpb.Wallets_CreateWallet_FullMethodName:     {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_GetWallet_FullMethodName:        {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_ListWallets_FullMethodName:      {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_GetWalletAddress_FullMethodName: {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Wallets_SetWalletRules_FullMethodName:   {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_ReleaseWallet_FullMethodName:    {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_SetWalletRescue_FullMethodName:  {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_SignTransaction_FullMethodName:  {Cost: pipeline.KeyUse, Action: fsm.OpSignTransfer, Relayed: true},
	vaultpb.Wallets_CheckTransaction_FullMethodName: {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Wallets_WalletHistory_FullMethodName:    {Cost: pipeline.Heavy, Relayed: true},

	vaultpb.Log_ListEvents_FullMethodName:    {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_ReadRecords_FullMethodName:   {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_TreeHeads_FullMethodName:     {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_GetCheckpoint_FullMethodName: {Cost: pipeline.Lookup, Relayed: true},
	vaultpb.Log_ProveKey_FullMethodName:      {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_ProveEvents_FullMethodName:   {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_Watch_FullMethodName:         {Cost: pipeline.Heavy, Relayed: true},
	vaultpb.Log_ListUses_FullMethodName:      {Cost: pipeline.Heavy, Relayed: true},

	vaultpb.Ceremonies_CollectCards_FullMethodName:     {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_OfferCard_FullMethodName:        {Cost: pipeline.Lookup, Anonymous: true},
	vaultpb.Ceremonies_StartGenesis_FullMethodName:     {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_CommitEntropy_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_RevealEntropy_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_AcknowledgeShare_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_StartUnseal_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_SubmitShare_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_AbortCeremony_FullMethodName:    {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_StartRoster_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_SignRoster_FullMethodName:       {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_StartAppointment_FullMethodName: {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_SignAppointment_FullMethodName:  {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_StartChange_FullMethodName:      {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_Consent_FullMethodName:          {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_RetireMaster_FullMethodName:     {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_Drill_FullMethodName:            {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_GetCeremony_FullMethodName:      {Cost: pipeline.Lookup},
	vaultpb.Ceremonies_ListCeremonies_FullMethodName:   {Cost: pipeline.Heavy},
	vaultpb.Ceremonies_GetMinutes_FullMethodName:       {Cost: pipeline.Lookup},
	vaultpb.Ceremonies_GetRosters_FullMethodName:       {Cost: pipeline.Lookup},
	vaultpb.Ceremonies_GetViews_FullMethodName:         {Cost: pipeline.Lookup},
}

// costOfPublished tells one OCSP answer from the other published files, of which revocation lists are the largest.
func costOfPublished(request proto.Message) pipeline.Cost {
	if r, ok := request.(*vaultpb.GetPublishedRequest); ok && r.GetFile() == "-/ocsp" {
		return pipeline.Lookup
	}
	return pipeline.Heavy
}

// Relayed reports whether conclave agent passes an RPC on for local programs.
func Relayed(method string) bool { return methods[method].Relayed }
