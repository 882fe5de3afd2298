package approval

// chains has well-known chain IDs (EIP-155). Any other chain is shown by its number.
var chains = map[uint64]string{
	1: "Ethereum", 10: "OP Mainnet", 56: "BNB Smart Chain", 100: "Gnosis", 137: "Polygon", 8453: "Base",
	42161: "Arbitrum One", 43114: "Avalanche C-Chain", 11155111: "the Sepolia testnet",
}
