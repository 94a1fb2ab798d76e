// Package topics holds the data about topics that the cluster loop builds and the workers read: the
// index of subscriptions, receiver filters, retained events and stored events. It owns no state,
// and calls only internal/wamp.
//
// # Subscriptions
//
// An [Index] holds the subscriptions of one realm. It is a persistent map (see
// internal/wamp/pattern), so an edit copies O(log n) of it and returns a new Index. The workers
// read it through a pointer without locking.
//
// An [Entry] records only which workers and nodes have subscribers. The subscribers themselves are
// in each worker's broker, under the same subscription ID. The Index therefore changes only when a
// worker gains its first subscriber or loses its last one.
//
// # Stored events
//
// [Retained] holds the latest event for each topic and filter. The last writer wins, by clock and
// then by node name, so the result does not depend on the order of arrival. [History] holds the
// most recent events of a subscription on one replica, sorted by date, and limited by count and by
// size.
package topics
