package dealer

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

const (
	// procedureCacheSize is the number of entries in the direct-mapped procedureCache. It is a
	// power of two.
	procedureCacheSize = 64
	// maxCachedProcedureURIBytes is the length of the longest URI that is cached. It limits the
	// cached URIs to 8 KiB in total.
	maxCachedProcedureURIBytes = 128
)

// procedureCache caches the registrations of the procedures in use, as long as their realm's
// snapshot stays the same. It holds only URIs that are valid in the realm, not reserved and not
// served by a URL, so a hit needs no further validation.
type procedureCache [procedureCacheSize]cachedProcedure

type cachedProcedure struct {
	realm           *route.Realm
	snapshotVersion uint64 // the value of route.SnapshotCell.Version when the entry was cached
	uri             []byte
	registration    *procedures.Registration
	trafficCounters traffic.ProcedureRef
}

func (p *procedureCache) entryFor(uri []byte) *cachedProcedure {
	n := len(uri)
	return &p[(uint(n)+31*uint(uri[n-1])+7*uint(uri[n/2]))%procedureCacheSize]
}

// ExpireProcedureCache makes all entries outdated, because a reload may have changed which URIs are
// valid. It removes the procedures that a URL now serves.
func (d *Dealer) ExpireProcedureCache() {
	for i := range d.procedureCache {
		p := &d.procedureCache[i]
		p.snapshotVersion = 0
		if p.realm != nil && isServedOverHTTP(p.realm, p.uri) {
			*p = cachedProcedure{}
		}
	}
}

// ClearProcedureCache makes the next call of each procedure pass all checks.
func (d *Dealer) ClearProcedureCache() { clear(d.procedureCache[:]) }

func isServedOverHTTP(realm *route.Realm, uri []byte) bool {
	return realm.FindHTTPProcedure(wamp.Exact, wamp.UnsafeString(uri)) != nil
}

// lookupProcedure returns the cache entry of a procedure, or nil.
func (d *Dealer) lookupProcedure(realm *route.Realm, uri []byte) *cachedProcedure {
	if len(uri) == 0 {
		return nil
	}
	p := d.procedureCache.entryFor(uri)
	if p.realm == realm && p.snapshotVersion == realm.Cell.Version() && string(p.uri) == string(uri) {
		return p
	}
	return nil
}

// matchProcedure returns the registration of a valid procedure, or nil. It caches the registration
// unless the procedure is a private one, because a cache hit is authorized and counted under the
// URI as it was sent.
func (d *Dealer) matchProcedure(realm *route.Realm, uri []byte) *procedures.Registration {
	if p := d.lookupProcedure(realm, uri); p != nil {
		return p.registration
	}

	version := realm.Cell.Version()
	r := realm.Cell.Load().Dealer.Match(uri)
	if r == nil || len(uri) == 0 || len(uri) > maxCachedProcedureURIBytes || d.core.Shutdown.RestrictsCalls() {
		return r
	}
	if wamp.IsReservedURI(uri) || (realm.HasHTTPProcedures() && isServedOverHTTP(realm, uri)) {
		return r
	}

	p := d.procedureCache.entryFor(uri)
	p.realm = realm
	p.snapshotVersion = version
	p.registration = r
	p.trafficCounters = traffic.ProcedureRef{}
	p.uri = append(p.uri[:0], uri...)
	return r
}

// ForgetProcedureCounters makes the next call of each procedure take the path that the taps see.
func (d *Dealer) ForgetProcedureCounters() {
	for i := range d.procedureCache {
		d.procedureCache[i].trafficCounters = traffic.ProcedureRef{}
	}
}
