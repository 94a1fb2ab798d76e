package node

import "runtime/debug"

// Version is the program's version. The linker sets it for releases.
var Version = "0.3"

// Commit is the hash of the source's commit, and Date the time of that commit. The linker sets both for a
// release. They are empty in all other builds, where Go may know them: see Source.
var Commit, Date string

// Source returns the commit of the program's source and the time of that commit, both empty if they are not
// known. The commit ends in -dirty if the source differs from it.
func Source() (commit, date string) {
	if Commit != "" {
		return Commit, Date
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", ""
	}
	for _, s := range info.Settings { // the revision comes before the rest
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value
		case s.Key == "vcs.time":
			date = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			commit += "-dirty"
		}
	}
	return commit, date
}
