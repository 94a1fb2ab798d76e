package tables

import "kleeblatt/internal/base/pagedarray"

// maxRecordsInGoMap is the number of sessions above which a realm's records move from a Go map to a
// paged one.
const maxRecordsInGoMap = 2 * pagedarray.PageSize

// sessionRecords holds the sessions of one realm, by id. It starts as a Go map and switches to a
// paged map when it grows. A paged map takes 40 bytes per session instead of up to 80, but its
// first page would waste memory in the many realms that have few sessions.
type sessionRecords struct {
	goMap    map[uint64]sessionRecord
	pagedMap *pagedarray.Map[sessionRecord] // replaces the Go map once there are more than maxRecordsInGoMap records
}

func (r *sessionRecords) len() int {
	if r.pagedMap != nil {
		return r.pagedMap.Len()
	}
	return len(r.goMap)
}

func (r *sessionRecords) lookup(id uint64) (x sessionRecord, known bool) {
	if r.pagedMap == nil {
		x, known = r.goMap[id]
		return x, known
	}
	if found := r.pagedMap.Find(id); found != nil {
		return *found, true
	}
	return x, false
}

// get returns the zero value for an unknown session.
func (r *sessionRecords) get(id uint64) sessionRecord {
	x, _ := r.lookup(id)
	return x
}

func (r *sessionRecords) put(id uint64, x sessionRecord) {
	if r.pagedMap != nil {
		r.pagedMap.Put(id, x)
		return
	}

	if r.goMap == nil {
		r.goMap = map[uint64]sessionRecord{}
	}
	r.goMap[id] = x

	if len(r.goMap) > maxRecordsInGoMap {
		r.pagedMap = new(pagedarray.Map[sessionRecord])
		for id, x := range r.goMap {
			r.pagedMap.Put(id, x)
		}
		r.goMap = nil
	}
}

func (r *sessionRecords) delete(id uint64) {
	if r.pagedMap == nil {
		delete(r.goMap, id)
		return
	}
	r.pagedMap.Delete(id)
	if r.pagedMap.Len() == 0 {
		r.pagedMap = nil
	}
}

// all yields the records in no particular order. The caller may replace them meanwhile, but must
// not add or delete any.
func (r *sessionRecords) all(yield func(uint64, sessionRecord) bool) {
	for id, x := range r.goMap {
		if !yield(id, x) {
			return
		}
	}
	for i := 0; r.pagedMap != nil && i < r.pagedMap.Len(); i++ {
		if id, x := r.pagedMap.At(i); !yield(id, *x) {
			return
		}
	}
}
