package resume

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Member is a user who is a member of a topic.
type Member struct {
	AuthID string
	// the member's presence state, as a dict in the session's serializer; it must not be modified
	State []byte
}

// MemberChanges is the difference between two lists of a topic's presence members.
type MemberChanges struct{ Joined, Updated, Left []Member }

// Empty reports whether the lists are equal.
func (c *MemberChanges) Empty() bool { return len(c.Joined)+len(c.Updated)+len(c.Left) == 0 }

// Members is a client's list of the members of one topic. It outlives the client's sessions, so the
// list that follows a reconnect yields only the differences. The zero value is empty.
type Members struct {
	byID map[string]Member
	// the members from before a partial list whom the router has not named since
	unconfirmed map[string]Member
}

// Apply updates the member list from the payload of a presence EVENT, and returns the differences.
// The event has either the whole list (isList is true) or a batch of changes.
func (ms *Members) Apply(s wamp.Serializer, p codec.Payload) (c MemberChanges, isList bool) {
	args := codec.EncodedArguments(s, p)
	if len(args) == 0 {
		return c, false
	}

	var present []Member
	var left []string
	var partial, complete bool
	codec.EachDictEntry(s, args[0], func(key string, value []byte) {
		switch key {
		case "members", "joined", "updated":
			present = append(present, ParseMembers(s, value)...)
			isList = isList || key == "members"
		case "left":
			ids, _ := codec.ReadValue(s, value).([]any)
			for _, id := range ids {
				authID, _ := id.(string)
				left = append(left, authID)
			}
		case "partial": // the node has just started, and does not know which users are about to reconnect
			partial = codec.ReadValue(s, value) == true
		case "complete":
			complete = codec.ReadValue(s, value) == true
		}
	})

	if isList {
		ms.unconfirmed = maps.Clone(ms.byID)
	}
	for _, m := range present {
		delete(ms.unconfirmed, m.AuthID)
	}
	if complete || (isList && !partial) {
		left = slices.Sorted(maps.Keys(ms.unconfirmed))
		ms.unconfirmed = nil
	}

	for _, authID := range left {
		if m, known := ms.byID[authID]; known {
			c.Left = append(c.Left, m)
			delete(ms.byID, authID)
		}
	}

	if ms.byID == nil {
		ms.byID = map[string]Member{}
	}
	for _, m := range present {
		switch old, known := ms.byID[m.AuthID]; {
		case !known:
			c.Joined = append(c.Joined, m)
		case !bytes.Equal(old.State, m.State):
			c.Updated = append(c.Updated, m)
		}
		ms.byID[m.AuthID] = m
	}
	return c, isList
}

// ParseStateSequenceNumber returns the sequence number that a presence EVENT gives for the client's
// own state. The client sends it as x_order when it joins again. ok is false for other presence
// events.
func ParseStateSequenceNumber(s wamp.Serializer, p codec.Payload) (order uint64, ok bool) {
	const longest = 64 // the largest payload to examine, in bytes, so that a member list is not parsed twice
	if len(p.Raw) > longest {
		return 0, false
	}

	for _, arg := range codec.EncodedArguments(s, p) {
		codec.EachDictEntry(s, arg, func(key string, value []byte) {
			if key == "order" {
				order, ok = codec.ReadValue(s, value).(uint64)
			}
		})
	}
	return order, ok
}

// All returns the members, sorted by authid.
func (ms *Members) All() []Member {
	return slices.SortedFunc(maps.Values(ms.byID), func(a, b Member) int { return cmp.Compare(a.AuthID, b.AuthID) })
}

// ParseMembers decodes a well-formed list of {authid, state}. The result owns its memory.
func ParseMembers(s wamp.Serializer, list []byte) (members []Member) {
	for _, entry := range codec.EncodedArguments(s, codec.Payload{N: 1, Raw: list}) {
		var m Member
		codec.EachDictEntry(s, entry, func(key string, value []byte) {
			switch key {
			case "authid":
				m.AuthID, _ = codec.DecodeText(s, value)
			case "state":
				m.State = bytes.Clone(value)
			}
		})
		members = append(members, m)
	}
	return members
}
