package mutants

// loneCommitMutants let a node without a peer acknowledge a change before its commit.
var loneCommitMutants = []mutant{
	{
		"broker/recovery_commits.go",
		"return serial > w.committedSerial && serial <= w.requestedSerial",
		"return false",
		"lone-commits: PUBLISHED does not wait for the commit",
	},
}
