// Package access has the commands for people and their rights: logins, grants, groups, approvals and external CAs.
package access
