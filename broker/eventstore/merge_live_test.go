package eventstore

import (
	"testing"

	"kleeblatt/internal/route/wire"
)

// A reader must not become live after a held page if it may have missed an event since.
func TestHeldPageIsOutdated(t *testing.T) {
	const head = 10
	for _, test := range []struct {
		name         string
		receivedUpTo uint64 // when the page is applied
		meanwhile    func(*SessionReader, *sourceFeed)
		wantsLive    bool
	}{
		{"nothing happens", head, func(*SessionReader, *sourceFeed) {}, true},
		{"a frame precedes the slice", head + 1, func(*SessionReader, *sourceFeed) {}, false},
		{"frames are lost", head, func(r *SessionReader, f *sourceFeed) { r.store.interruptLiveDelivery(f) }, false},
		{"a subscription starts", head, func(r *SessionReader, _ *sourceFeed) { r.AddSubscription(1, 2, 2, 0) }, false},
	} {
		s := New(Config{ReplayBytes: 1}, silentHost{})
		r, _ := s.Resume(1, &Resume{})
		r.AddSubscription(1, 1, 1, 0)
		node := &sourceNode{Node: Node{Up: true}}
		s.nodeList = []*sourceNode{node}
		for worker := range uint8(2) {
			f := &sourceFeed{Source: wire.Source{Worker: worker}, node: node, confirmedFetchSerial: 1}
			node.feedsByWorker = append(node.feedsByWorker, f)
			r.newCursor(f, 0).isQueued = true
		}
		r.startMerge()

		first, second := node.feedsByWorker[0], node.feedsByWorker[1]
		first.receivedUpTo = test.receivedUpTo
		page := &fetchResponsePage{latestNumber: head}
		r.applyFetchResponse(r.cursors[first.Source], page, &cursorResult{readUpToNumber: head}, true)
		test.meanwhile(r, first)
		r.applyFetchResponse(r.cursors[second.Source], page, &cursorResult{readUpToNumber: head}, true)

		if isLive := r.cursors[first.Source] == nil; isLive != test.wantsLive {
			t.Errorf("if %s, the reader is live: got %t, want %t", test.name, isLive, test.wantsLive)
		}
	}
}

// Without a merge, the reader has ignored the frames that arrived before its slice of the page.
func TestSliceOfAPageIsOutdated(t *testing.T) {
	const head = 10
	for receivedUpTo, wantsLive := range map[uint64]bool{head: true, head + 1: false} {
		s := New(Config{}, silentHost{})
		r, _ := s.Resume(1, &Resume{})
		r.AddSubscription(1, 1, 1, 0)
		f := &sourceFeed{node: &sourceNode{Node: Node{Up: true}}, receivedUpTo: receivedUpTo}

		page := &fetchResponsePage{latestNumber: head}
		r.applyFetchResponse(r.newCursor(f, 0), page, &cursorResult{readUpToNumber: head}, true)

		if isLive := r.cursors[f.Source] == nil; isLive != wantsLive {
			t.Errorf("with frames up to %d, the reader is live: got %t, want %t", receivedUpTo, isLive, wantsLive)
		}
	}
}
