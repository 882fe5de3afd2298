// Package savedsettings carries the nodes' settings through a backup and a restore.
//
// One table gives every setting a class, and Of takes from a configuration what the classes allow into a backup. A restore keeps those
// values as a Record, which it also passes to the nodes that join. Each new node reviews its own settings against the record.
// JoinFor suggests the flags for the settings that a new node must choose before it joins.
//
// The table of the restoring release decides what is written into a settings file. A backup therefore cannot make a node run a command,
// load a module, or write to a directory or receiver. A value that the operator has put into the file is never replaced.
package savedsettings
