package tables

import "slices"

// sessionListPageLen is the number of sessions per page of a session list. Larger pages would waste
// memory in realms with few sessions. Smaller pages would make snapshots slower, because a snapshot
// copies one pointer per page (3,000 for 200,000 sessions).
const sessionListPageLen = 64

// sessionList is an unordered list of a realm's visible sessions. Its pages are copy-on-write, so
// taking a snapshot is cheap.
type sessionList struct {
	pages          []*sessionListPage
	isPageWritable []bool // whether each page may be modified in place, because no snapshot shares it
	length         int
	cachedSnapshot *sessionListSnapshot // the snapshot of the current contents; nil after a change
}

type sessionListPage struct {
	ids         [sessionListPageLen]uint64
	roleNumbers [sessionListPageLen]uint32 // each session's role, as a roleSessions.roleNumber
}

// sessionListSnapshot is an immutable snapshot of a session list.
type sessionListSnapshot struct {
	pages  []*sessionListPage
	length int
}

// writablePage returns the page for an index, after copying it if it is shared with a snapshot.
func (l *sessionList) writablePage(at int) *sessionListPage {
	i := at / sessionListPageLen
	if !l.isPageWritable[i] {
		p := *l.pages[i]
		l.pages[i] = &p
		l.isPageWritable[i] = true
	}
	l.cachedSnapshot = nil
	return l.pages[i]
}

// sessionIDAt returns the session at an index.
func (l *sessionList) sessionIDAt(at int) uint64 {
	return l.pages[at/sessionListPageLen].ids[at%sessionListPageLen]
}

// add appends a session and returns its index.
func (l *sessionList) add(id uint64, role uint32) (at uint32) {
	if l.length == len(l.pages)*sessionListPageLen {
		l.pages = append(l.pages, new(sessionListPage))
		l.isPageWritable = append(l.isPageWritable, true)
	}

	p := l.writablePage(l.length)
	p.ids[l.length%sessionListPageLen] = id
	p.roleNumbers[l.length%sessionListPageLen] = role
	l.length++
	return uint32(l.length - 1)
}

// remove deletes the session at an index. It moves the last session there, and returns that
// session's id.
func (l *sessionList) remove(at uint32) (moved uint64) {
	l.length--
	last := l.pages[l.length/sessionListPageLen]
	id := last.ids[l.length%sessionListPageLen]
	role := last.roleNumbers[l.length%sessionListPageLen]

	p := l.writablePage(int(at))
	p.ids[at%sessionListPageLen] = id
	p.roleNumbers[at%sessionListPageLen] = role

	if l.length%sessionListPageLen == 0 {
		l.pages[len(l.pages)-1] = nil
		l.pages = l.pages[:len(l.pages)-1]
		l.isPageWritable = l.isPageWritable[:len(l.isPageWritable)-1]
		if len(l.pages) < cap(l.pages)/4 {
			l.pages = slices.Clone(l.pages)
			l.isPageWritable = slices.Clone(l.isPageWritable)
		}
	}
	return id
}

// snapshot returns a snapshot of the list. It returns the same pointer until the list changes.
func (l *sessionList) snapshot() *sessionListSnapshot {
	if l.cachedSnapshot == nil {
		l.cachedSnapshot = &sessionListSnapshot{pages: slices.Clone(l.pages), length: l.length}
		clear(l.isPageWritable)
	}
	return l.cachedSnapshot
}

// appendIDs appends the ids of the snapshot's sessions to dst. If the filtered parameter is true,
// it appends only the sessions whose role number is in the sorted slice roles.
func (s *sessionListSnapshot) appendIDs(dst []uint64, filtered bool, roles []uint32) []uint64 {
	if s == nil {
		return dst
	}
	if !filtered {
		dst = slices.Grow(dst, s.length)
	}

	for i, p := range s.pages {
		for j := range min(s.length-i*sessionListPageLen, sessionListPageLen) {
			if filtered {
				if _, found := slices.BinarySearch(roles, p.roleNumbers[j]); !found {
					continue
				}
			}
			dst = append(dst, p.ids[j])
		}
	}
	return dst
}
