// Package logins has tests only: the recipes for identity providers, with Debian's Glewlwyd and with the claims that
// the other products document.
package logins
