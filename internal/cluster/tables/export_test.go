package tables

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Occupy reserves the id that a procedure would get first, to force a collision.
func (t *Tables) Occupy(realm string, match wamp.Match, procedure string) {
	t.subscriptionsByID.Put(t.deriveID(
		tableKey{realmIndex: t.openRealm(realm).Index, kind: wire.Registration, match: match, uri: procedure}, 0), nil)
}
