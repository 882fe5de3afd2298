// Package mariadb tests Debian's MariaDB server, whose Vault plug-in reads its keys from a cluster.
package mariadb
