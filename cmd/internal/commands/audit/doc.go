// Package audit has the commands that read and verify the lifecycle log and the usage logs.
package audit
