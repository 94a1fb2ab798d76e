package worker

import "kleeblatt/internal/auth"

const (
	// maxSmallHeaderBytes is the size up to which a connection's HTTP headers are always stored. It
	// is enough for a browser with a few cookies.
	maxSmallHeaderBytes = 4 << 10
	// maxLargeHeaderBytes limits the total size of the larger headers that a worker stores for
	// unfinished logins.
	maxLargeHeaderBytes = 16 << 20
)

const headersDroppedText = "too many logins with large HTTP headers are in progress on this node; " +
	"try again later, or send fewer cookies"

// connectionDetailsTable holds the details of a worker's connections.
type connectionDetailsTable struct {
	pendingLoginsBySlot map[uint32]*auth.Channel // the details of each connection whose login has not ended, by slot
	// the size of the headers in pendingLoginsBySlot that exceed maxSmallHeaderBytes
	largeHeaderBytes int
	maxLargeBytes    int // the limit of largeHeaderBytes
	// listenerNamesBySlot holds the name of each connection's listener, by slot. It outlasts the
	// login, because a reload checks it. It grows only for listeners that have a name.
	listenerNamesBySlot []string
}

// add records the details of a new connection. c is nil if they are unknown.
func (t *connectionDetailsTable) add(slot uint32, c *auth.Channel) {
	if c == nil {
		t.setListener(slot, "")
		return
	}
	t.setListener(slot, c.Listener)
	if t.largeHeaderBytes+chargedHeaderBytes(c) > t.maxLargeBytes {
		c.Headers = ""
		c.HeadersDropped = true
	}
	t.largeHeaderBytes += chargedHeaderBytes(c)
	t.pendingLoginsBySlot[slot] = c
}

func chargedHeaderBytes(c *auth.Channel) int {
	if len(c.Headers) <= maxSmallHeaderBytes {
		return 0
	}
	return len(c.Headers)
}

// get returns the details of a connection whose login has not ended, or the zero value.
func (t *connectionDetailsTable) get(slot uint32) auth.Channel {
	if c := t.pendingLoginsBySlot[slot]; c != nil {
		return *c
	}
	return auth.Channel{}
}

// dropHeaders frees the HTTP headers of a connection.
func (t *connectionDetailsTable) dropHeaders(slot uint32) {
	if c := t.pendingLoginsBySlot[slot]; c != nil {
		t.largeHeaderBytes -= chargedHeaderBytes(c)
		c.Headers = ""
	}
}

// endLogin frees all details of a connection but its listener.
func (t *connectionDetailsTable) endLogin(slot uint32) {
	t.dropHeaders(slot)
	delete(t.pendingLoginsBySlot, slot)
}

func (t *connectionDetailsTable) setListener(slot uint32, name string) {
	if name == t.listenerOf(slot) {
		return
	}
	for int(slot) >= len(t.listenerNamesBySlot) {
		t.listenerNamesBySlot = append(t.listenerNamesBySlot, "")
	}
	t.listenerNamesBySlot[slot] = name
}

// listenerOf returns the name of the listener that accepted a connection, or "" if it has none.
func (t *connectionDetailsTable) listenerOf(slot uint32) string {
	if int(slot) < len(t.listenerNamesBySlot) {
		return t.listenerNamesBySlot[slot]
	}
	return ""
}
