package mutants

// backendMutants break the check of the majority before an HTTP publication.
var backendMutants = []mutant{
	{
		"internal/cluster/majority.go",
		"\treturn p.ping.respondedAt\n",
		"\treturn p.cluster.Now()\n",
		"backends: a node accepts a publication without a ping",
	},
}
