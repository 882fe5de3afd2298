package kind

// EndsBatch reports whether an item's error fails its whole batch. Such an error is about the node or the credential, so every other
// item would have it too, and another node may do better.
func EndsBatch(err error) bool {
	switch Of(err) {
	case Unauthenticated, Unavailable, Sealed, Uninitialised, Deadline, Limit, Internal:
		return true
	}
	return false
}
