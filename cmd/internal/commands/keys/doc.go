// Package keys has the commands that create, change, restrict and use keys.
package keys
