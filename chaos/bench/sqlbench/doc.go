// Sqlbench measures the PostgreSQL relay beside Centrifugo's consumer, on Linux: the time from a
// commit to a subscriber, the CPU time while idle and for a backlog, and the pause when the
// relaying node fails. Each measurement has a new database. "make postgres-bench" runs it. The CPU
// time includes PostgreSQL, without the inserts and vacuum.
package main
