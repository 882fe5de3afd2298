// Package cahealth decides whether an issuer can issue, whether its certificates have a CRL, and whether its root is ending.
//
// Alerts, commands and the console all get their answers here, so they cannot disagree. Every answer is a function of a
// state and a time. The package is apart from vault/issuer because clients link the table of alerts.
package cahealth
