package pertopic

// WasCleared reports whether this node knows that the events of a topic with that stamp were cleared.
func (h *Histories) WasCleared(k Key, stamp int64) bool {
	t := h.store.Get(k)
	return t != nil && stamp < t.bounds().cleared
}
