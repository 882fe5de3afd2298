// Package acme has the tests of conclave-acme with certbot, dehydrated, lego and Caddy.
package acme
