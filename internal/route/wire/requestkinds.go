package wire

// RequestKind identifies a request from one node to another. A node refuses a kind that it does not
// know.
type RequestKind uint8

// These are all node-to-node requests. The numbers are part of the protocol, so they never change
// and are never reused. Write each number out, in ascending order, which TestRequestKindsAreUnique
// checks. 16, 21, 41, 46 and 64 to 67 have been used.
const (
	// RequestPing has an arbitrary body, which the response repeats.
	RequestPing RequestKind = 1
	// RequestPartialQueryResult carries a route.Query. The response is the receiving node's share
	// of the query's result.
	RequestPartialQueryResult RequestKind = 2
	// RequestHistory carries the name of an event history. The response has all of that history's
	// events that the receiver stores.
	RequestHistory RequestKind = 3

	// The following requests concern nodes that join or leave (internal/cluster/handover and
	// internal/cluster).

	// RequestLeaving has no body, and announces that the sender is about to leave. The receiver
	// responds when it has taken over its share of the sender's state.
	RequestLeaving RequestKind = 17
	// RequestNodeMayReturn has the name of a node. The response is 1 if that node is present or may
	// still return, 0 if not, and empty if the receiver has never met it.
	RequestNodeMayReturn RequestKind = 18
	// RequestForgetAddresses has the nodes that an operator has forgotten (swim.Swim.Forgotten).
	// The response is empty.
	RequestForgetAddresses RequestKind = 19
	// RequestRoll exchanges the roll, which lists the nodes of the cluster (internal/cluster/roll).
	// The body is the sender's roll, and the response the receiver's.
	RequestRoll RequestKind = 20
	// RequestStopCheck has a safety.Request, and its response a safety.Report.
	RequestStopCheck RequestKind = 22
	// RequestCompareHandoff fetches the retained events, and the testaments of absent nodes.
	RequestCompareHandoff RequestKind = 23
	// RequestRecentUsers has no body. The response lists the users that have disconnected and are
	// still within their grace period (tables.AppendRecentUsers).
	RequestRecentUsers RequestKind = 24
	// RequestFetchHandoff has no body. The receiver responds when it has fetched the sender's state
	// with RequestCompareHandoff.
	RequestFetchHandoff RequestKind = 25
	// RequestReadiness has no body. The response is 1 if the receiver has begun to serve clients,
	// and otherwise empty.
	RequestReadiness RequestKind = 26
	// RequestPublishTestaments has testaments of a node that is gone (tables.AppendHandoffItem).
	// The response is empty once the receiver has published them and they can survive its crash, or
	// 1 if it still reaches their node.
	RequestPublishTestaments RequestKind = 27
	// RequestSessionReplaced has the IDs of sessions whose clients have left a node that is cut off.
	// The response is empty.
	RequestSessionReplaced RequestKind = 28
	// RequestProbePeer has the name of a node that has stopped responding to the sender. The receiver
	// tests its own link to that node. The response is empty.
	RequestProbePeer RequestKind = 29

	// RequestConnectionInfo has a session ID. The response describes that session's connection, or
	// is empty (internal/ops/metaapi).
	RequestConnectionInfo RequestKind = 32
	// RequestTableChanges has no body. The receiver sends its empty response behind the table
	// changes that it has confirmed to its clients (internal/cluster).
	RequestTableChanges RequestKind = 36

	// The following requests serve histories with per_topic, and internal/cluster/pertopic defines
	// their formats.

	// RequestTopicPush sends new events to a replica of their topics.
	RequestTopicPush RequestKind = 40
	// RequestTopicHandover sends the events of topics for which the receiver has become a replica.
	RequestTopicHandover RequestKind = 42
	// RequestAwaitTopicHandover lets a starting node wait until it has received the topic histories
	// that it must store. The receiver responds after it has sent its last RequestTopicHandover to
	// that node.
	RequestAwaitTopicHandover RequestKind = 43
	// RequestTopicFetchChunk reads one chunk of the receiver's copy of a topic's history.
	RequestTopicFetchChunk RequestKind = 44
	// RequestTopicOffer precedes RequestTopicHandover, to find out which topics' histories the
	// receiver needs.
	RequestTopicOffer RequestKind = 45
	// RequestEvictedTopics sends a part of the table of topics that were evicted as a whole.
	RequestEvictedTopics RequestKind = 47

	// RequestSettingsChecksums has no body, or one byte that makes the receiver compare its own
	// settings with all peers. The response, about 200 bytes, has the wall clock in milliseconds
	// and a checksum for each setting that should be equal on all nodes.
	RequestSettingsChecksums RequestKind = 48

	// The following requests carry out operators' actions (internal/ops/metaapi), and have JSON
	// bodies.

	// RequestSearchSessions has an admin.SessionQuery. The response is a list of admin.Session.
	RequestSearchSessions RequestKind = 49
	// RequestEndSession has a session ID and a reason. The response is 1 if the receiver had the
	// session, and 0 otherwise.
	RequestEndSession RequestKind = 50
	// RequestSessionDetail has a session ID. The response is an admin.SessionDetail or null.
	RequestSessionDetail RequestKind = 56
	// RequestExplainDelivery has an admin.VerdictQuery. In the response, the receiver explains for
	// each of its own matching sessions whether it receives the message in question, or why not.
	RequestExplainDelivery RequestKind = 57
	// RequestReload has an admin.Actor, and makes the receiver reload its configuration. The
	// response is an admin.NodeReload.
	RequestReload RequestKind = 58

	// RequestHistoryRepairStatus queries whether the receiver has copied its topics again after the
	// loss of some nodes (internal/cluster/roll).
	RequestHistoryRepairStatus RequestKind = 59

	// The following requests serve histories with the option disks (internal/cluster/pertopic).

	// RequestSyncedPush is RequestTopicPush for such histories. The receiver responds once the
	// events are on its disk.
	RequestSyncedPush RequestKind = 72
	// RequestSyncedHandover is the same for RequestTopicHandover.
	RequestSyncedHandover RequestKind = 73
	// RequestSyncedOffer is the same for RequestTopicOffer.
	RequestSyncedOffer RequestKind = 74
	// RequestSyncedHistories has a hash of the sender's histories with that option, and the
	// response has the receiver's.
	RequestSyncedHistories RequestKind = 75

	// RequestTopicCompare has the digests of per-topic histories, and the response describes the
	// receiver's copies that differ (internal/cluster/pertopic).
	RequestTopicCompare RequestKind = 76

	// Revocations (internal/cluster/revocations). Entries are encoded by
	// revocation.AppendEntry.

	// RequestRevocationPush has one entry. The response reports whether the receiver now holds it,
	// and the result of ending the affected sessions.
	RequestRevocationPush RequestKind = 80
	// RequestRevocationCompare carries the digest of the sender's revocations. The response is
	// empty if the receiver's digest is equal, and otherwise has the digest and size of each shard
	// (a partition of the revocation list).
	RequestRevocationCompare RequestKind = 81
	// RequestRevocationExchange carries some shards (partitions) of the revocation list with their
	// entries. The response has the receiver's entries in those shards that the request did not
	// include.
	RequestRevocationExchange RequestKind = 82

	// The following requests concern the decisions of authorizers (internal/cluster), and have a
	// User as their body.

	// RequestRecheckUser makes the receiver authorize the user's grants again. It fails unless all
	// of them were decided.
	RequestRecheckUser RequestKind = 83
	// RequestDiscardDecisions makes the receiver discard its cached decisions about the user. The
	// response is empty.
	RequestDiscardDecisions RequestKind = 84

	// RequestRelayReport lists the processes that have relayed from PostgreSQL
	// (internal/cluster/strangers).
	RequestRelayReport RequestKind = 85

	// RequestRevocationHorizon has the sender's revocation.Horizon, and the response the
	// receiver's.
	RequestRevocationHorizon RequestKind = 86

	// RequestLostEvents has a LossReport, and an empty response.
	RequestLostEvents RequestKind = 90

	// The following requests transfer histories without per_topic (internal/cluster). The bodies of
	// the request kinds 97 to 99 begin with the history's name, encoded by history.AppendName.

	// RequestFetchHistories has no body. It makes the receiver fetch the histories that it
	// replicates from the sender.
	RequestFetchHistories RequestKind = 96
	// RequestHistoryIDs returns the IDs of a history's events.
	RequestHistoryIDs RequestKind = 97
	// RequestHistoryChunk returns the next chunk of a history that is being transferred
	// (history.Transfer).
	RequestHistoryChunk RequestKind = 98
	// RequestHistoryReceived notifies a leaving node that the sender has all events of a history.
	// The response is empty.
	RequestHistoryReceived RequestKind = 99

	// RequestTraffic has a traffic.Query, and its response a traffic.Report, both in JSON
	// (internal/ops/metaapi).
	RequestTraffic RequestKind = 112
	// RequestTail has a tail.Request, and its response a tail.Report.
	RequestTail RequestKind = 113

	// RequestLongPoll has a client's request for a long polling transport of the receiver
	// (internal/web/longpoll).
	RequestLongPoll RequestKind = 116

	// RequestCalleeStates has a realm and a procedure. The response lists the receiver's callees
	// that are skipped or have abandoned invocations. Both are JSON (internal/ops/metaapi).
	RequestCalleeStates RequestKind = 120
	// RequestHistoryTopics has an admin.HistoryTopicQuery. The response is a page of the topics
	// whose per-topic histories the receiver holds. Both are JSON.
	RequestHistoryTopics RequestKind = 121
)
