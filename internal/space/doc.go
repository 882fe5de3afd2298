// Package space watches how much is left on the disk of a data directory, and keeps a reserve there for what must go on when it is full.
//
// The reserve is a file of allocated blocks. It shrinks piece by piece when a write meets a full disk, and is filled up again when there is
// space. It is not a quota and not a cleaner: nothing but the reserve is ever removed, and who refuses what for want of space is decided elsewhere.
//
// Files that must grow on a full disk have blocks beyond their ends besides (ahead.go), because somebody who goes on filling the disk takes what the reserve gives out.
//
// A nil *Disk watches nothing and keeps no reserve; each of its methods works.
package space
