package eventstore

import "testing"

// A cursor can lie before the start of a topic's buffer. Only a publication in between is a reason
// for a gap notice, however many have followed.
func TestGapNoticeNeedsAPublicationBeforeTheBufferStarts(t *testing.T) {
	for name, tc := range map[string]struct{ unkeptPublications, wantGaps int }{
		"none in between": {0, 0},
		"one in between":  {1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(1, DefaultMaxBytes)
			n.publish(topic.key(), 1)
			n.resume(nil).Close()
			position, err := n.store.ParsePosition(n.now, "ann", n.position)
			if err != nil {
				t.Fatal(err)
			}

			n.roster.KeepForWorker(n.now, topic, 0, false)
			for n.roster.Topics() > 0 {
				n.run(second)
			}
			for range tc.unkeptPublications {
				n.store.NextPublicationNumber()
			}

			n.roster.KeepForWorker(n.now, topic, 0, true)
			n.run(second)
			n.publish(topic.key(), 1)
			n.resume(position)

			if len(n.events) != 1 || len(n.gaps) != tc.wantGaps {
				t.Errorf("got %d events and the gaps %v, want 1 event and %d gaps", len(n.events), n.gaps, tc.wantGaps)
			}
		})
	}
}
