package broker

import (
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// A publication's filters follow a resuming client across its sessions. Each session has another
// id, and that of an anonymous client also has another authid, which auth.AnonymousID derives from
// the id.

// clientPassesFilter reports whether a filter admits the reader's client, if the client's sessions
// are sessionIDs.
func (b *Broker) clientPassesFilter(f *topics.Filter, r *eventstore.SessionReader, sessionIDs []uint64) bool {
	s := &b.core.Sessions.BySlot[r.SessionSlot]
	if f.Has&topics.HasExclude != 0 && slices.ContainsFunc(f.Exclude, r.OwnsSession) {
		return false
	}

	sessionID := s.ID
	for _, id := range sessionIDs {
		if f.Has&topics.HasEligible != 0 && slices.Contains(f.Eligible, id) {
			sessionID = id
		}
	}

	namesUsers := f.Has&(topics.HasEligibleAuthID|topics.HasExcludeAuthID) != 0
	if !namesUsers || s.AuthSource != route.AuthAnonymous {
		return f.Admits(sessionID, s.AuthID, s.AuthRole)
	}

	for _, ids := range [...][]uint64{r.SessionIDs(), r.UnverifiedSessionIDs(), r.ClaimedSessionIDs()} {
		if _, isExcluded := findAnonymous(f, ids, s.ID); isExcluded {
			return false
		}
	}

	if id, _ := findAnonymous(f, sessionIDs, s.ID); id != 0 {
		authID := auth.AnonymousID(id)
		return f.Admits(sessionID, wamp.UnsafeString(authID[:]), s.AuthRole)
	}
	return f.Admits(sessionID, s.AuthID, s.AuthRole)
}

// findAnonymous looks for the generated authids of the sessions other than current in a filter. It
// returns one that is eligible, or 0, and whether one is excluded.
func findAnonymous(f *topics.Filter, sessionIDs []uint64, current uint64) (eligibleID uint64, isExcluded bool) {
	for _, id := range sessionIDs {
		if id == current {
			continue
		}

		authID := auth.AnonymousID(id)
		switch isEligible, isExcluded := f.NamesAuthID(wamp.UnsafeString(authID[:])); {
		case isExcluded:
			return 0, true
		case isEligible:
			eligibleID = id
		}
	}
	return eligibleID, false
}

// latestAdmittedEvent returns the latest retained event or tombstone whose filter admits the
// subscriber in slot, or nil. With excludesOwn, it also applies exclude_me.
func (b *Broker) latestAdmittedEvent(
	slot uint32, subscriptionID uint64, events *topics.TopicEvents, excludesOwn bool,
) *topics.RetainedEvent {
	s := &b.core.Sessions.BySlot[slot]
	isOwn := func(e *topics.RetainedEvent) bool { return excludesOwn && e.ExcludeMe && e.Publisher == s.ID }

	reader := b.storeReaderOf(slot)
	if reader == nil || !reader.HasSubscription(subscriptionID) {
		return events.Find(s.ID, nil, s.AuthID, func(e *topics.RetainedEvent) bool {
			return !isOwn(e) && e.Filter.Admits(s.ID, s.AuthID, s.AuthRole)
		})
	}

	var buffer [2 * eventstore.MaxSessionIDsInPosition]uint64
	recipients := append(buffer[:0], reader.SessionIDs()...)
	for _, id := range reader.SessionIDs() {
		if id != s.ID && s.AuthSource == route.AuthAnonymous {
			authID := auth.AnonymousID(id)
			recipients = append(recipients, topics.Hash(wamp.UnsafeString(authID[:])))
		}
	}

	return events.Find(s.ID, recipients, s.AuthID, func(e *topics.RetainedEvent) bool {
		return !isOwn(e) && (e.Filter.Has == 0 || b.clientPassesFilter(&e.Filter, reader, reader.SessionIDs()))
	})
}
