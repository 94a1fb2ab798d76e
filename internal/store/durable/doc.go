// Package durable turns the changes of durable realms into commits of an Storage.
// docs/operate/durability.md states the guarantee.
//
//	cluster loop                                         committing goroutine
//	Put, Delete ──▶ pendingBatch ── every 500 ms ──▶ batch ──▶ Storage.Commit
//	ScheduleRewrite ──▶ Host.Snapshot ─────────────▶ batch ──▶ Storage.Replace
//
// Memory is the source of truth. The Writer (writer.go) stores only the latest change of each key,
// and has one batch in flight. A batch that fails is merged into the next one, so that its events
// do not block their own deletion when the disk is full. Whenever the changes are not enough,
// because they exceed their limit, the store is damaged or other realms have become durable, the
// Writer discards them and writes a snapshot of memory instead.
//
// AfterCommit starts a commit without that delay, and reports its end. The changes that arrive
// during one commit share the next. AfterCommitOrFault also ends its wait when the disk falls
// behind, which lets a node without a peer acknowledge after its commits and still outlive its
// disk. DeleteAfterCommit (turnover.go) keeps a record on disk until its replacement is there.
//
// record.go defines the keys and values, backup.go which records a backup contains, and transfer.go
// how records are encoded for the admin port.
//
// # Exceptions
//
// Fault model: all nodes may stop, crash or lose power, and disks may be outdated or lost. Disks
// honor fsync. The guarantee has these exceptions:
//
//   - While disk_behind is raised, a power cut can lose more than 2 s, and a node without a peer
//     acknowledges without a commit. At shutdown, a node waits up to 20 s for its last commit, and
//     exits with status 1 if that fails.
//   - A history without per_topic is recorded only by its two replicas. A third node that is cut
//     off from both acknowledges events that it does not store, until it has taken their place.
//   - In an orderly stop of all nodes, the last ones take over all histories. Beyond their
//     headroom, they delete the oldest events, except with disks.
//   - History events have only one copy if they were published while the other nodes were
//     unreachable or shutting down.
//   - Clients can get outdated or no events until the node with the newer data has started. Its
//     retained events and tombstones then take up to 2 s per running node to arrive, plus the time
//     for the transfer.
//   - A node that starts without any durable realm ignores its store. A later start with one loads
//     it, so events that were replaced or cleared in between come back, unless a peer has the newer
//     ones. The node warns after any run that did not write to the store. A reload that adds the
//     first durable realm sets the file aside instead.
//   - An old disk can publish a retained testament that was flushed, if the ended session has
//     retained nothing since. A stored testament is also published if the rules have begun to deny
//     it since the crash.
//   - A salvage can bring back old events, and a wrong clock can expire new ones.
//
// # Histories with disks=2
//
// These survive a power loss of all nodes, and the loss of one disk or zone. Two lost disks can
// lose events. So can a restart of all nodes with their clocks set back, because new events can
// then be displaced first. Further cases are:
//
//   - Unacknowledged events displace older ones too. A disk deletes a displaced event only after it
//     has stored the newer ones.
//   - An event that is displaced or cleared before its acknowledgement is acknowledged once that
//     change is on two disks, and an expired one after its expiry.
//   - A retry with once gets the same id after two new commits. The events of a session that ends
//     while its acknowledgements are withheld stay in the history.
//   - A reload that adds the option applies to the following publications. If it lowers or removes
//     the option, withheld acknowledgements follow the new setting.
//   - A node accepts its peers' events up to 1/16 above limits.synced_history_bytes, and loads its
//     store or a backup even above that. Above two thirds of the limit, a topic whose events have
//     all expired no longer recognizes their retries.
//
// Owner: the cluster loop. The package has no goroutines, locks or clocks. A batch belongs to the
// committing goroutine until its completion is reported.
package durable
