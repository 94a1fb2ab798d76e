package route

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// RetainedEventCompetingWith returns the retained event that competes with the testament f: an
// ordinary publication with the same topic and receiver filter. It returns nil if there is none, or
// if the testament is not to be retained. If a competing event remains after the router has tried
// to retain the testament, that event is newer, and the testament is outdated.
func (r *Realm) RetainedEventCompetingWith(f *wire.Frame) *topics.RetainedEvent {
	if f.Flags&wire.FlagRetain == 0 {
		return nil
	}
	e := r.Retained().Get(wamp.UnsafeString(f.URI), &f.Filter)
	if e == nil || e.Void || wire.IsTestament(e.Body) {
		return nil
	}
	return e
}
