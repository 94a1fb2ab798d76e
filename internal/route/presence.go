package route

import "kleeblatt/internal/wamp/codec"

// EmptyPresenceState is the presence state of a topic member that has set none: an empty dict in
// MessagePack.
const EmptyPresenceState = "\x80"

// PresenceUpdate is the cluster loop's message to the workers that have members of a topic. It is
// immutable, and its values are in MessagePack.
type PresenceUpdate struct {
	Realm, Topic string
	// Changes is the dict {joined, updated, left} since the previous update, or nil if nothing has
	// changed.
	Changes codec.EncodedValue
	// Members is the list of members after these changes. It is nil unless a worker has requested
	// it.
	Members codec.EncodedValue
	// WaitingSessions lists, in ascending order, the new members that must not get this list,
	// because it may lack a change that another node had confirmed before they joined. A later
	// update has their list.
	WaitingSessions []uint64
	// Partial is true if the member list may be incomplete, because this node started less than
	// resume_grace ago. The list may lack users who disconnected before the node started and are
	// about to return. The cluster loop sends the list again when it is complete.
	Partial bool
}

// These constants estimate the memory of a membership and of a topic with members. They include the
// workers' records, but not the strings.
const (
	membershipOverheadBytes = 640
	roomOverheadBytes       = 1024
)

// MemberCost estimates the memory of a membership whose element has the given length. The length
// counts more than once, because the encoded member list holds another copy of the authid and the
// state.
func MemberCost(length int) int { return membershipOverheadBytes + 5*length/2 }

// RoomCost estimates the additional memory of a topic that has members.
func RoomCost(realm, topic string) int { return roomOverheadBytes + 2*(len(realm)+len(topic)) }
