package tables

import (
	"encoding/binary"

	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// existingOrNewEntryID returns the id of k's subscription or registration. If there is none, it
// returns the id that a new one would get. Ids are a keyed hash of k, so all nodes assign the same
// id. After a collision, the next salt is tried.
func (t *Tables) existingOrNewEntryID(k tableKey) uint64 {
	if k.kind == wire.Interest {
		if e := t.subscriptionEntry(k); e != nil {
			return e.ID
		}
	} else if r := t.registration(k); r != nil {
		return r.KeyID
	}
	return t.newEntryID(k)
}

// ownCalleeID returns the id that a callee gets for a procedure with the policy single in a realm
// like Crossbar, and otherwise 0. It is the same on all nodes, but differs for each registration.
// autobahn-python aborts at an id that it knows from an earlier connection, and CppWAMP unregisters
// an id when it releases an old handle.
func (t *Tables) ownCalleeID(k tableKey, invoke wamp.Invoke, c *procedures.Callee) uint64 {
	if invoke != wamp.Single || !t.realms.At(k.realmIndex).LikeCrossbar {
		return 0
	}
	return t.deriveID(k, c.Session, c.Order)
}

// newEntryID derives an unused id for k.
func (t *Tables) newEntryID(k tableKey) uint64 {
	for salt := uint64(0); ; salt++ {
		id := t.deriveID(k, salt)
		_, registered := t.registrationsByID[id]
		if !registered && t.subscriptionsByID.Find(id) == nil {
			return id
		}
		t.idCollisions++
	}
}

func (t *Tables) deriveID(k tableKey, salts ...uint64) uint64 {
	b := t.scratchBuffer[:0]
	realm := t.realms.At(k.realmIndex).Name
	b = wire.AppendElementKey(b, k.kind, realm, k.match, k.uri)
	for _, salt := range salts {
		b = binary.AppendUvarint(b, salt)
	}
	t.scratchBuffer = b

	t.entryIDHMAC.Reset()
	t.entryIDHMAC.Write(b)
	t.macBuf = t.entryIDHMAC.Sum(t.macBuf[:0])
	return 1 + binary.BigEndian.Uint64(t.macBuf)%t.maxEntryID
}
