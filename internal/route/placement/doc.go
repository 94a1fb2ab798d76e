// Package placement chooses the two nodes that hold the copies of an item: of a history, of one
// topic's history, or of a node's replay buffers.
//
// The caller gives each node a score, usually its rendezvous hash for the item. The first copy is
// on the node with the highest score. The second is on the node with the highest score in another
// zone, or on the runner-up if all nodes are in one zone. A node without a zone is its own zone, so
// a cluster without zones uses the two highest scores.
//
// When one node joins or leaves, at least one of the two copies stays where it is. The first copy
// does not depend on zones, so nodes that disagree about zones still agree on it.
//
// A node accepts confirmations from its own zone 250 ms after its last link to another zone has
// become suspect. The events that it then acknowledges do not survive the loss of its zone until a
// link is back.
package placement
