//go:build !slim

package admin

import (
	"encoding/json"
	"net/http"
	"sync"
	"time"
)

// Open pages are told what is new by server-sent events: "now" at each look of the node, and "past" when there
// is another measurement or event. What they are told is made once for all of them, and only while there are
// some.

// pagesMax leaves most of the port's connections to programs.
const pagesMax = 32

// live is what open pages get.
type live struct {
	h     *handler
	mu    sync.Mutex // guards what is below
	pages int
	told  telling
	traffic
}

// telling is what all pages are told at one look. It never changes.
type telling struct {
	picture picture
	now     []byte // both as they are sent
	past    []byte
	changes uint64          // of the past
	next    <-chan struct{} // closed when there is something new
}

// tell looks at the node if it has looked again since the last time.
func (l *live) tell() telling {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.told.next != nil {
		select {
		case <-l.told.next:
		default:
			return l.told
		}
	}
	look := l.h.src.Look()
	t := telling{picture: l.picture(l.h, &look), past: l.told.past, changes: look.Past.Changes, next: look.Next}
	t.now = event("now", t.picture)
	if t.past == nil || t.changes != l.told.changes {
		look.Past.Points, look.Past.Events = orEmpty(look.Past.Points), orEmpty(look.Past.Events)
		t.past = event("past", look.Past)
	}
	l.told = t
	return t
}

func event(name string, v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("admin: cannot encode an event: " + err.Error())
	}
	return append(append([]byte("event: "+name+"\ndata: "), b...), "\n\n"...)
}

// enter says whether there is room for another page; leave gives it back.
func (l *live) enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pages == pagesMax {
		return false
	}
	l.pages++
	return true
}

func (l *live) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pages--
}

// stream serves one page until it goes away.
func (l *live) stream(w http.ResponseWriter, r *http.Request) {
	if !l.enter() {
		http.Error(w, "too many status pages are open: close some of them", http.StatusServiceUnavailable)
		return
	}
	defer l.leave()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx buffers responses by default
	c := http.NewResponseController(w)
	c.SetReadDeadline(time.Time{}) // the port's own is for requests, and this one has been read
	for changes, first := uint64(0), true; ; first = false {
		t := l.tell()
		c.SetWriteDeadline(time.Now().Add(requestTime))
		w.Write(t.now)
		if first || t.changes != changes {
			w.Write(t.past)
			changes = t.changes
		}
		if c.Flush() != nil {
			return
		}
		select {
		case <-t.next:
		case <-r.Context().Done():
			return
		}
	}
}
