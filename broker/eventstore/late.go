package eventstore

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// SetSkippedNodes sets the slots of the late nodes for which subscribers do not wait. Their events
// still arrive, or are reported in gap notices, as if each wait had timed out.
func (s *Store) SetSkippedNodes(slots topics.NodeSet) { s.confirmations.skippedNodes = slots }

// onSourceStarting handles the refusal of a source that has no clients yet. Loading large tables
// can take it minutes, during which it neither delays subscribers nor counts as unreachable.
func (s *Store) onSourceStarting(f *sourceFeed, serial uint64) {
	f.startingFetchSerial = max(f.startingFetchSerial, serial)
	f.lastStartingAt = s.now
	s.host.OnProgress()
}

// isStarting reports whether the source's node had no clients yet at its latest response.
func (f *sourceFeed) isStarting() bool {
	return f != nil && f.node.Up && f.lastStartingAt > f.lastPageAt
}

// AwaitedSourcesConfirmed is like SourcesConfirmed, but ignores the skipped nodes.
func (s *Store) AwaitedSourcesConfirmed(t wire.ConfirmationSerial) bool {
	for f := range s.allFeeds {
		if f.owesConfirmation(t) && !s.isSkipped(f) {
			return false
		}
	}
	return true
}

func (s *Store) isSkipped(f *sourceFeed) bool {
	return f != nil && !f.node.Ended && s.confirmations.skippedNodes.Has(f.node.Slot)
}
