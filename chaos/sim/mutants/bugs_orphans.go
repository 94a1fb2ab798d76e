package mutants

// orphanMutants break the publication of a lost node's testaments.
var orphanMutants = []mutant{
	{
		"internal/cluster/testaments.go",
		"\tif o.reaches(b.owner) {\n",
		"\tif !o.reaches(b.owner) {\n",
		"orphans: testaments are only delivered locally",
	},
	{
		"broker/testament_orphans.go",
		"f.Flags |= wire.FlagOrphaned",
		"f.Flags |= wire.FlagOrphaned\n\tf.ID = b.core.RandomID()",
		"orphans: a survivor publishes a testament under a new id",
	},
	{
		"internal/cluster/testaments.go",
		"\t\tif err == nil {\n",
		"\t\tif err == nil || len(b.failedNodes) == 0 {\n",
		"orphans: nobody takes over from a crashed publisher",
	},
	{
		"broker/testament_copies.go",
		"return word&bit == 0",
		"return true",
		"orphans: a subscriber gets the copies of both sides",
	},
	{
		"internal/cluster/testaments.go",
		"\treturn lead < 0\n",
		"\treturn lead < -1000\n",
		"orphans: an isolated node publishes the cluster's testaments",
	},
}
