package epoch

// EncodeAnyway writes what Encode refuses, as a stranger would.
func (r Request) EncodeAnyway() ([]byte, error) { return armored(requestType, "", r) }
