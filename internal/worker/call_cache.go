package worker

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
	snapshotVersion uint64 // the value of realmCache.generation when the entry was cached
	uri             []byte
	registration    *procedures.Registration
	trafficCounters traffic.ProcedureRef
}

func (p *procedureCache) entryFor(uri []byte) *cachedProcedure {
	n := len(uri)
	return &p[(uint(n)+31*uint(uri[n-1])+7*uint(uri[n/2]))%procedureCacheSize]
}

// dropHTTPProcedures removes the procedures that a URL serves since a reload.
func (p *procedureCache) dropHTTPProcedures() {
	for i := range p {
		if p[i].realm != nil && isServedOverHTTP(p[i].realm, p[i].uri) {
			p[i] = cachedProcedure{}
		}
	}
}

func isServedOverHTTP(realm *route.Realm, uri []byte) bool {
	return realm.FindHTTPProcedure(wamp.Exact, wamp.UnsafeString(uri)) != nil
}

// lookupProcedure returns the cache entry of a procedure, or nil.
func (w *Worker) lookupProcedure(realm *route.Realm, uri []byte) *cachedProcedure {
	if len(uri) == 0 {
		return nil
	}
	p := w.procedureCache.entryFor(uri)
	if p.realm == realm && w.topicMatchCache.isCurrent(realm, p.snapshotVersion) && string(p.uri) == string(uri) {
		return p
	}
	return nil
}

// matchProcedure returns the registration of a valid procedure, or nil. It caches the registration
// unless the procedure is a private one, because a cache hit is authorized and counted under the
// URI as it was sent.
func (w *Worker) matchProcedure(realm *route.Realm, uri []byte) *procedures.Registration {
	if p := w.lookupProcedure(realm, uri); p != nil {
		return p.registration
	}

	x := w.topicMatchCache.realmCacheOf(realm)
	r := x.snapshot.Dealer.Match(uri)
	if r == nil || len(uri) == 0 || len(uri) > maxCachedProcedureURIBytes || w.drainState.restrictsCalls() {
		return r
	}
	if wamp.IsReservedURI(uri) || (realm.HasHTTPProcedures() && isServedOverHTTP(realm, uri)) {
		return r
	}

	p := w.procedureCache.entryFor(uri)
	p.realm = realm
	p.snapshotVersion = x.generation
	p.registration = r
	p.trafficCounters = traffic.ProcedureRef{}
	p.uri = append(p.uri[:0], uri...)
	return r
}
