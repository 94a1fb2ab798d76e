package node

import "runtime/debug"

// Version is the program's version. The linker sets it for releases.
var Version = "0.15"

// Commit and Date are the git revision of a release and its timestamp, set by the linker. Other
// builds leave them empty: see BuildRevision.
var Commit, Date string

// BuildRevision returns the git revision of the build and its timestamp, or empty strings if they
// are unknown. The revision ends in -dirty if the working tree had uncommitted changes.
func BuildRevision() (commit, date string) {
	if Commit != "" {
		return Commit, Date
	}

	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", ""
	}
	for _, s := range info.Settings { // vcs.revision precedes vcs.modified in the settings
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
