package client

import (
	engine "kleeblatt/internal/client"
)

// Receivers selects subscribers for [PublishOptions.Eligible] and [PublishOptions.Exclude]. Begin
// with [ByUser], [ByRole] or [BySession], and chain further lists:
//
//	client.ByUser(watchers...).ByRole("staff")
//
// Every list that you name counts, even an empty or nil one, which selects no subscriber. So does
// the zero Receivers. The methods return a new value, so a Receivers can be shared.
type Receivers struct {
	lists engine.Receivers
}

// ByUser selects the subscribers with one of these authids.
func ByUser(authIDs ...string) *Receivers { return new(Receivers).ByUser(authIDs...) }

// ByRole selects the subscribers with one of these roles.
func ByRole(roles ...string) *Receivers { return new(Receivers).ByRole(roles...) }

// BySession selects the subscribers with one of these session IDs.
func BySession(ids ...uint64) *Receivers { return new(Receivers).BySession(ids...) }

// ByUser returns a copy of r with this list of users, in place of any earlier one.
func (r *Receivers) ByUser(authIDs ...string) *Receivers {
	lists := r.toEngineLists()
	lists.AuthIDs = nonNilCopy(authIDs)
	return &Receivers{lists}
}

// ByRole returns a copy of r with this list of roles, in place of any earlier one.
func (r *Receivers) ByRole(roles ...string) *Receivers {
	lists := r.toEngineLists()
	lists.AuthRoles = nonNilCopy(roles)
	return &Receivers{lists}
}

// BySession returns a copy of r with this list of sessions, in place of any earlier one.
func (r *Receivers) BySession(ids ...uint64) *Receivers {
	lists := r.toEngineLists()
	lists.Sessions = nonNilCopy(ids)
	return &Receivers{lists}
}

// nonNilCopy copies a list. The result is never nil, because a nil list is not sent.
func nonNilCopy[T any](list []T) []T { return append([]T{}, list...) }

// toEligibleLists converts r, which may be nil, to the eligible lists of a PUBLISH.
func (r *Receivers) toEligibleLists() engine.Receivers {
	lists := r.toEngineLists()
	if r != nil && lists.Sessions == nil && lists.AuthIDs == nil && lists.AuthRoles == nil {
		lists.Sessions = []uint64{}
	}
	return lists
}

// toEngineLists converts r, which may be nil, to the corresponding type of internal/client.
func (r *Receivers) toEngineLists() engine.Receivers {
	if r == nil {
		return engine.Receivers{}
	}
	return r.lists
}
