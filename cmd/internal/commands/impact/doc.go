// Package impact reports which keys, sessions and people a restriction has reached, or would reach. Several groups of commands use it.
package impact
