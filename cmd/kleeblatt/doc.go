// Kleeblatt is the router and its command-line tools, in one binary.
//
//	serve       run a node                            demo        run a three-node cluster in one terminal
//	sub, pub    print events; publish one             status      show the status of a node and its cluster
//	call        call a procedure                      explain     show how a URI is routed
//	register    serve a procedure                     top         watch the cluster's traffic
//	bench       run a load test                       plugin      create and test plugins
//	check       validate a configuration              user        generate a user entry
//	sessions    list the cluster's sessions           end         end a session
//	retained    list, show or delete retained events  history     show or delete a topic's history
//	backup      write the durable realms to a file    restore     merge a backup into a cluster
//	reload      reload the configuration              drain       shut a node down gracefully
//	forget      remove a permanently lost node        version     print the version
//	man         print the manual page                 completion  print a shell completion script
//	init        write a production set-up             testcluster run nodes for an application's tests
//	wait        wait until it is safe to stop a node
//	sidecar     keep the sessions of local programs open when a node is lost
//
// The tools only parse their arguments, call internal/client or the admin API, and print the
// result. Standard output is for programs, such as events as one JSON value per line, and standard
// error is for people. Connection state, reconnects and goroutines belong to internal/client, and
// those of serve to internal/node.
//
//	arguments ─▶ command{flags, run} ─▶ client.Dial ─▶ a node
//	                         └──────▶ node.Start (serve)
//
// Every command is a function of a context, its arguments and three streams, so tests can run it in
// their own process. The exit status is 0 for success, 1 for a failure, such as an ERROR or no
// connection, and 2 for invalid usage. Tests that need real processes (kill -9, SIGTERM) start the
// built binary, and run only if KLEEBLATT_PROCESSES=1 is set.
package main
