package eventstore

// mergeWait limits how long a merge waits for pages. It waits for a source until that has been
// silent for maxSourceSilence, and for none after maxMergeTime or above the memory limit.
type mergeWait struct {
	hasStarted bool  // a page has arrived since the resume, or since the last pause
	startedAt  int64 // when that page arrived
	checkAt    int64 // the time of the check that was last scheduled for the reader
	// inputWithoutPage is an awaited input that has had no page. It saves a scan of all inputs for
	// each page.
	inputWithoutPage *mergeInput

	exceedsMemory bool // the merge has had an event to hold while the worker held too much
	isCounted     bool // Stats counts the merge as one that has reached a limit
}

func (w *mergeWait) startWaiting(now int64) {
	if !w.hasStarted {
		w.hasStarted = true
		w.startedAt = now
	}
}

// awaits reports whether the merge waits for the input's next page. If so, it makes sure that the
// reader is checked at the end of that wait.
func (w *mergeWait) awaits(in *mergeInput) bool {
	c := in.cursor
	s := c.reader.store
	if in.isHeld || in.isLate || c.isRemoved || !c.isReplaying(s.now) {
		return false
	}

	endsAt := w.endOfWait(in)
	if w.exceedsMemory || s.now >= endsAt {
		in.isLate = true
		w.countLimit(&s.stats)
		return false
	}

	if w.checkAt <= s.now || endsAt < w.checkAt {
		w.checkAt = endsAt
		s.scheduleReaderCheck(c.reader, endsAt)
	}
	return true
}

func (w *mergeWait) endOfWait(in *mergeInput) int64 {
	// A source that serves other readers first, as in a storm of resumes, is not silent.
	f := in.cursor.sourceFeed
	silentSince := max(w.startedAt, in.awaitedSince, f.lastPageAt)

	// A source that leaves an earlier request without a response does not delay each reader anew.
	if f.node.Up && f.failingSince != 0 {
		silentSince = min(silentSince, f.failingSince)
	}
	return min(silentSince+maxSourceSilence, w.startedAt+maxMergeTime)
}

func (w *mergeWait) countLimit(stats *Stats) {
	if w.isCounted {
		return
	}

	w.isCounted = true
	if w.exceedsMemory {
		stats.MergeOverflows++
	} else {
		stats.MergeTimeouts++
	}
}
