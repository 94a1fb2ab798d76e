// Package chaos has no code: it is the signpost to all that puts the router to the test. Nothing of it is linked into the product;
// the program kleeblatt-chaos runs it.
//
//	sim        whole clusters in virtual time, from a seed, with faults, and checkers that know the promises
//	netlab     real nodes in network namespaces, which it cuts off each other
//	continuity the delivery guarantee, with real nodes and clients under faults
//	degrade    a bad link in user space, in front of any node
//	systems    starts, kills and measures the processes of a system that is compared, as its YAML file says
//	baseline   such a system: nodes whose tables are replicated by Raft
//	nats       a client of nats-server, which stands beside this router where it is installed
//	null       a router that forwards and understands nothing: the limit to measure against
//	compare    this product beside the null router, a cluster beside one node, one serializer beside another
//	scenario   puts load on systems while things go wrong
//	raw        the form in which a scenario writes down what it saw
//	report     tables, plots and verdicts of that
package chaos
