// Package programs runs the manual's examples for applications with hvac, boto3, PyJWT, Tink, curl and a JVM.
package programs
