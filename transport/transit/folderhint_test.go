package transit_test

import "testing"

func TestAFolderInAKeysNameIsExplained(t *testing.T) {
	t.Parallel()
	w := start(t)
	const advice = `the mount \"shop/eu\" (in hvac: mount_point) and the name \"cards\"`
	for path, code := range map[string]int{
		"transit/encrypt/shop/eu/cards": 404, "shop/decrypt/eu/cards": 404, "transit/datakey/plaintext/shop/eu/cards": 404,
		"transit/keys/shop/eu/cards": 404, "transit/keys/shop/eu/cards/rotate": 404, "transit/sign/shop/eu/cards/sha2-256": 404,
		"transit/sign/shop/eu/cards": 404, "shop/sign/eu/cards": 400, "shop/transit/hmac/eu/cards": 400,
	} {
		w.expect(code, advice, "owner", "PUT", path, "")
	}
	w.expect(404, "and no other", "owner", "GET", "secret/data/shop/password", "")
	w.expect(200, "", "owner", "PUT", "shop/eu/keys/cards", "")
	w.expect(200, "vault:v1:", "owner", "PUT", "shop/eu/encrypt/cards", `{"plaintext": "aGk="}`)
}
