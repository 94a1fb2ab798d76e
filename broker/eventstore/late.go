package eventstore

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// SetSkippedNodes sets the slots of the late nodes for which subscribers do not wait. Their events
// still arrive, or are reported in gap notices, as if each wait had timed out.
func (s *Store) SetSkippedNodes(slots topics.NodeSet) { s.confirmations.skippedNodes = slots }

// AwaitedSourcesConfirmed is like SourcesConfirmed, but ignores the skipped nodes.
func (s *Store) AwaitedSourcesConfirmed(t wire.ConfirmationSerial) bool {
	for f := range s.allFeeds {
		if f.node.Up && !f.sourceHasShutDown && !f.hasConfirmed(t) && !s.isSkipped(f) {
			return false
		}
	}
	return true
}

func (s *Store) isSkipped(f *sourceFeed) bool {
	return f != nil && !f.node.Ended && s.confirmations.skippedNodes.Has(f.node.Slot)
}
