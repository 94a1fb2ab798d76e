package swim

import "time"

// announceLoop broadcasts changes of the local node: new tags (its metadata) immediately, and new
// table versions subject to a rate limit. A broadcast may block, so the loop has its own goroutine.
func (s *Swim) announceLoop() {
	var wait time.Duration // the time until the next table version may be announced
	for {
		if wait > 0 {
			if !sleep(wait, s.ctx.Done()) {
				return
			}
			wait = 0
		} else {
			select {
			case <-s.announceSignal:
			case <-s.ctx.Done():
				return
			}
		}

		s.announceTags()
		if s.announceTableVersion() {
			s.mu.Lock()
			wait = versionAnnouncementInterval(s.aliveCount() + 1)
			s.mu.Unlock()
		}
	}
}

func (s *Swim) announceTags() {
	s.mu.Lock()
	t := s.localTags
	changed := t != s.sentTags
	s.sentTags = t
	if changed {
		s.repeatIntroductions()
	}
	s.mu.Unlock()

	if !changed || s.lostNameConflict.Load() {
		return
	}

	if err := s.serf.SetTags(t.encode()); err != nil {
		// The new tags are in the local member entry, so peers receive them with the next exchange
		// of member lists.
		s.log.stdLogger.Printf("[WARN] swim: could not broadcast the new tags immediately: %v", err)
	}
}

func (s *Swim) announceTableVersion() bool {
	s.mu.Lock()
	version := s.tableVersion
	incarnation := s.localTags.Incarnation
	// If there are no peers, skip the announcement: a node that joins later learns the version over
	// its link.
	pending := s.versionAnnouncementDue && s.aliveCount() > 0
	s.versionAnnouncementDue = false
	s.mu.Unlock()

	if !pending || s.lostNameConflict.Load() {
		return false
	}

	var buf [NameMax + 64]byte
	payload := appendVersionAnnouncement(buf[:0], s.cfg.Name, incarnation, version)
	if err := s.serf.UserEvent(tableVersionEventName, payload, true); err != nil {
		s.log.stdLogger.Printf("[ERR] swim: could not announce the table version: %v", err)
	}
	return true
}
