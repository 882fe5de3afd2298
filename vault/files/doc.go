// Package files is the folder of the packages that read and write small files. Any layer may import them. It has no code.
//
//	textfile   reads text, keys and certificates as other programs save them
//	wholefile  writes a file durably, either completely or not at all
package files
