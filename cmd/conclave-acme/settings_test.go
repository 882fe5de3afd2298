package main

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"testing"
)

var someKey = strings.Repeat("-_Ab", 10) + "AAA"

func TestBindingKeysAreReadHoweverTheyWereSaved(t *testing.T) {
	text, wide := "# hosts\r\n\r\nweb\t"+someKey+"= # since May\r\n", "\xff\xfe"
	for _, letter := range text {
		wide += string(letter) + "\x00"
	}
	for _, file := range []string{text, "\ufeff" + text, wide, "web " + someKey} {
		if keys, err := parseBindingKeys([]byte(file)); len(keys) != 1 || base64.RawURLEncoding.EncodeToString(keys["web"]) != someKey {
			t.Errorf("%q: %v, %v", file, keys, err)
		}
	}
}

func TestBadSettingsNameTheirCause(t *testing.T) {
	for file, want := range map[string]string{
		"# none\n": "has no key", someKey: "line 1: write an ID", "\nweb c2hvcnQ": "line 2: the key has 5 bytes",
		"web +/" + someKey: "base64url", "a " + someKey + "\na " + someKey: "same ID", someKey + " web": "at least 32",
	} {
		_, err := parseBindingKeys([]byte(file))
		if expect(t, err, want); err != nil && strings.Contains(err.Error(), someKey) {
			t.Errorf("the key is in %v", err)
		}
	}
	for _, list := range []string{"", "dns01", "http-01,device-attest-01"} {
		_, err := parseChallenges(list)
		expect(t, err, "is not http-01")
	}
	for address, want := range map[string]string{"127.0.0.1": "", "::1": "", "[::1]:5353": "", "localhost:53": "IP address"} {
		_, err := parseResolver(address)
		expect(t, err, want)
	}
}

func FuzzBindingKeysSurviveRewriting(f *testing.F) {
	f.Add([]byte("# hosts\nweb " + someKey + "=\nmail " + someKey))
	f.Fuzz(func(t *testing.T, file []byte) {
		keys, err := parseBindingKeys(file)
		if err != nil {
			return
		}
		text := "# rewritten\n"
		for id, key := range keys {
			text += id + " " + base64.URLEncoding.EncodeToString(key) + "\n"
		}
		if again, err := parseBindingKeys([]byte(text)); !maps.EqualFunc(keys, again, slices.Equal) {
			t.Errorf("%q: %v", text, err)
		}
	})
}
