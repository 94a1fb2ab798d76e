package pertopic

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

var (
	fifty = route.TopicLimits{Events: 50, Bytes: 1 << 20}
	rooms = route.TopicHistory{Match: wamp.Prefix, Pattern: "room.", TopicLimits: fifty}
)

func record(n, bytes int) wire.HistoryRecord {
	return wire.HistoryRecord{
		Stamp: int64(n),
		ID:    uint64(n),
		Key:   wire.PublicationKey{Sequence: 1, N: uint64(n)},
		Frame: strings.Repeat("x", bytes),
	}
}

func TestCopiesMergeToTheNewestEventsInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		s := Store{BudgetBytes: 1 << 20}
		retry := wire.HistoryRecord{Stamp: 10, ID: 9, Key: record(9, 0).Key}
		copies := [][]wire.HistoryRecord{
			{record(1, 1), record(2, 1), record(3, 1)}, {record(7, 1), record(8, 1), record(9, 1)},
			{record(3, 1), record(8, 1)},
		}
		copies = append(copies, []wire.HistoryRecord{retry})
		var topic *Topic
		for _, i := range random.Perm(len(copies)) {
			topic = s.Add(0, Key{"r", "t"}, route.TopicHistory{TopicLimits: route.TopicLimits{Events: 3, Bytes: 100}},
				copies[i]...)
		}
		if got := topic.records; !slices.Equal(got, copies[1]) {
			t.Fatalf("got %v", got)
		}
	}
}

func TestRetryIsRecognizedByItsSequenceAndNumber(t *testing.T) {
	s := Store{BudgetBytes: 1 << 20}
	eve := wire.PublicationKey{Sequence: 1, N: 99}
	ann := wire.PublicationKey{Sequence: 2, N: 2}
	forged := wire.HistoryRecord{Stamp: 1, ID: 7, Key: eve}
	original := wire.HistoryRecord{Stamp: 2, ID: 7, Key: ann}
	retry := wire.HistoryRecord{Stamp: 3, ID: 8, Key: ann}
	if got := s.Add(0, Key{"r", "t"}, rooms, forged, original, retry).records; !slices.Equal(got,
		[]wire.HistoryRecord{forged, original}) {
		t.Errorf("got %v", got)
	}
}

func TestEvictionIsFair(t *testing.T) {
	s := Store{BudgetBytes: 1 << 20}
	n := 0
	add := func(realm, topic string, events, bytes int) {
		for range events {
			n++
			s.Add(0, Key{realm, topic}, rooms, record(n, bytes))
			if s.Bytes() > s.BudgetBytes {
				t.Fatalf("%d bytes are in use", s.Bytes())
			}
		}
	}
	events := func(realm, topic string) int {
		if x := s.Get(Key{realm, topic}); x != nil {
			return len(x.records)
		}
		return 0
	}
	add("a", "quiet", 10, 100)
	add("b", "full", 50, 1000)
	add("a", "loud", 10_000, 1000)
	if s.EvictedEventCount() != 0 || events("a", "quiet") != 10 || events("a", "loud") != 50 {
		t.Fatal("a loud topic has evicted events within the budget")
	}
	for i := range 40 {
		add("a", fmt.Sprint("loud", i), 50, 1000)
	}
	first := events("a", "loud0")
	last := events("a", "loud39")
	if s.EvictedEventCount() == 0 || events("a", "quiet") != 10 || first < last-2 || first > last+2 {
		t.Fatalf("the quiet topic has %d events, and two loud ones have %d and %d", events("a", "quiet"), first, last)
	}
	for i := range 5000 {
		add("a", fmt.Sprint("flood", i), 1, 100+i/10)
	}
	if events("b", "full") != 50 || events("a", "flood0") != 0 || events("a", "flood4999") != 1 {
		t.Fatal("a flood of topics must displace the idle topics of its own realm")
	}
	for s.Len() > 0 {
		s.Remove(s.TopicAt(0))
	}
	if s.Bytes() != 0 || len(s.realms) != 0 {
		t.Errorf("the empty store has %d bytes", s.Bytes())
	}
}

func TestInventedTopicsDoNotDisplaceAnotherEntry(t *testing.T) {
	s := Store{BudgetBytes: 1 << 20}
	inboxes := route.TopicHistory{Match: wamp.Prefix, Pattern: "inbox.", TopicLimits: fifty}
	var room *Topic
	for i := range 50 {
		room = s.Add(0, Key{"a", "room.1"}, inboxes, record(i+1, 1000))
	}
	s.Configure(room, rooms) // as after a reload
	s.TrimToLimits(0, room)
	for i := range 10_000 {
		s.Add(0, Key{"a", fmt.Sprint("inbox.", i)}, inboxes, record(100+i, 100))
	}
	if s.EvictedEventCount() == 0 || len(room.records) != 50 {
		t.Errorf("the room has %d events after %d evictions", len(room.records), s.EvictedEventCount())
	}
	for s.Len() > 0 {
		s.Remove(s.TopicAt(0))
	}
	if s.Bytes() != 0 {
		t.Errorf("the empty store has %d bytes", s.Bytes())
	}
}

func TestOneUserCannotTakeTheQueueOfReads(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	a, _ := newPair(1 << 20)
	accepted := 0
	for i := range 2 * maxQueuedReads {
		accepted++
		a.Read(Key{"tenant", fmt.Sprint(i)}, "eve", func(Result) { accepted-- })
	}
	if accepted != maxQueuedReads || a.Stats().ReadsRefused != maxQueuedReads {
		t.Fatalf("%d reads were accepted, and %d refused", accepted, a.Stats().ReadsRefused)
	}
	for _, realm := range []string{"tenant", "other"} {
		a.Read(Key{realm, "room"}, "bob", func(Result) {
			t.Errorf("a read of another user in realm %q was refused", realm)
		})
	}
	a.Tick()
	if a.reader.queue.queuedByKey[Key{"other", "room"}] != nil {
		t.Error("the read of another realm waits behind the flood")
	}
}

// pair is the Host of a node with one peer. Its requests wait until deliver.
type pair struct {
	*Histories
	other      *pair
	name       string
	requests   []func()
	inFlight   int // bytes
	largest    int
	responded  int // bytes
	topicBytes int // the total size of the requests with digests or events

	elapsed      int64
	failsFetches bool
	hasLostPeer  bool
}

func newPair(budget int) (a, b *pair) {
	realms, err := route.NewRealms(route.RealmConfig{
		Name:           "tenant",
		TopicHistories: route.TopicHistories{{Match: wamp.Prefix, TopicLimits: fifty}},
	})
	if err != nil {
		panic(err)
	}
	a = &pair{name: "a"}
	b = &pair{name: "b"}
	a.other, b.other = b, a
	a.Histories, b.Histories = New(roll.Config{Name: "a"}, budget, realms.Policy(), a),
		New(roll.Config{Name: "b"}, budget, realms.Policy(), b)
	return a, b
}

func (p *pair) Now() int64        { return 1 + p.elapsed }
func (p *pair) WallMillis() int64 { return 1 }

func (p *pair) Incarnation() uint64                     { return 1 }
func (p *pair) NoSeedHasResponded() bool                { return false }
func (p *pair) AcknowledgePublications(int, int, int64) {}
func (*pair) AcknowledgeSynced(int, string, int64)      {}
func (*pair) AfterCommit(func())                        {}
func (*pair) StampLead() (int64, bool)                  { return 0, false }
func (*pair) ClocksAgree() bool                         { return true }
func (*pair) KnowsPeerClocks() bool                     { return true }
func (*pair) DiskIsFailing() bool                       { return false }
func (*pair) IsServing() bool                           { return true }
func (p *pair) OnCaughtUp()                             {}
func (p *pair) MissingNodes() []string                  { return nil }

func (p *pair) PeerInfos(yield func(peer.Info) bool) {
	info, _ := p.PeerInfo(p.other.name)
	yield(info)
}

func (p *pair) PeerInfo(name string) (peer.Info, bool) {
	if p.hasLostPeer {
		return peer.Info{Name: name, State: gossip.Tombstoned}, true
	}
	return peer.Info{Name: name, State: gossip.Reachable, IsEstablished: true}, true
}

func (p *pair) Call(_ string, kind wire.RequestKind, body []byte, _ time.Duration, done func([]byte, error)) {
	p.inFlight = p.inFlight + len(body)
	p.largest = max(p.largest, len(body))
	switch kind {
	case wire.RequestTopicCompare, wire.RequestTopicOffer, wire.RequestTopicPush, wire.RequestTopicHandover:
		p.topicBytes += len(body)
	}
	body = slices.Clone(body)
	p.requests = append(p.requests, func() {
		response, ok := p.other.serve(kind, body)
		p.responded += len(response)
		done(response, wire.HandlerError(ok && !(p.failsFetches && kind == wire.RequestTopicFetchChunk)))
	})
}

func (p *pair) serve(kind wire.RequestKind, body []byte) (response []byte, ok bool) {
	switch kind {
	case wire.RequestTopicCompare:
		p.ServeCompare(p.other.name, body, func(r []byte, handled bool) {
			response = r
			ok = handled
		})
		return response, ok
	case wire.RequestTopicOffer:
		return p.ServeOffer(body)
	case wire.RequestTopicFetchChunk:
		return p.ServeFetch(body)
	case wire.RequestEvictedTopics:
		return p.ServeEvictedTopics(body)
	case wire.RequestHistoryRepairStatus:
		return p.roll.ServeRepairStatus(body)
	}
	return p.ServePush(kind, body)
}

// deliver serves the requests that are waiting.
func (p *pair) deliver() {
	requests := p.requests
	p.requests = nil
	p.inFlight = 0
	for _, request := range requests {
		request()
	}
}

// leave hands everything to the other node, and checks the size of the pieces.
func (p *pair) leave(t *testing.T) (rounds int) {
	p.Startup.Finish()
	p.SetPeers([]Peer{{Name: p.other.name}})
	p.StartHandover()
	for ; !p.AllEventsReplicated(); rounds++ {
		p.Tick()
		if p.inFlight > 2<<20 || p.largest > 512<<10 || rounds > 1000 {
			t.Fatalf("round %d has %d bytes in flight, and the largest request had %d", rounds, p.inFlight, p.largest)
		}
		p.deliver()
	}
	return rounds
}

func publication(dst []byte, topic string, id uint64, payload []byte) []byte {
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagRecordedInHistory,
		Realm:      []byte("tenant"),
		URI:        []byte(topic),
		ID:         id,
		Number:     id,
		Serializer: wamp.JSON,
	}
	f.Payload.N = 1
	f.Payload.Raw = payload
	return wire.AppendFrame(dst, &f)
}

func TestHundredThousandRooms(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const rooms, budget = 100_000, 56 << 20
	before := int(testutil.LiveHeap())
	a, b := newPair(budget)
	payload := []byte(`["` + strings.Repeat("x", 80) + `"]`)
	frame := []byte(nil)
	for i := range rooms + 60_000 { // every room has an event, and 1,200 are full
		room := i
		if i >= rooms {
			room = i % 1200
		}
		frame = publication(frame[:0], fmt.Sprint("app.room.", room), uint64(i+1), payload)
		a.Record(string(frame), 0, false)
	}
	s := a.Stats()
	heap := int(testutil.LiveHeap()) - before
	t.Logf("%+v take %d bytes of heap, %.2f of the accounted size", s, heap, float64(heap)/float64(s.Bytes))
	if s.Topics != rooms || s.Evicted == 0 || s.Bytes > budget || heap > budget || heap < budget/2 {
		t.Errorf("%+v take %d bytes of heap, with a budget of %d", s, heap, budget)
	}
	b.store.BudgetBytes *= 2
	if rounds := a.leave(t); rounds < rooms/maxTopicsPerScan || !a.AllEventsReplicated() || b.Stats().Topics != rooms {
		t.Errorf("after %d rounds the nodes have %+v and %+v", rounds, a.Stats(), b.Stats())
	}
}

func TestLargeTopicIsHandedOverInPieces(t *testing.T) {
	a, b := newPair(8 << 20)
	for i := range 50 {
		a.Record(string(publication(nil, "t", uint64(i+1), make([]byte, 20_000))), 0, false)
	}
	want := slices.Clone(a.store.TopicAt(0).records)
	a.leave(t)
	if len(want) != 50 || !slices.Equal(b.store.TopicAt(0).records, want) {
		t.Errorf("%d of %d events have arrived", len(b.store.TopicAt(0).records), len(want))
	}
}

func TestManyReadsOfLargeTopicsHaveFewBytesInFlight(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const eventBytes, events = 20_000, 50
	a, b := newPair(256 << 20)
	a.Startup.Finish()
	a.SetPeers([]Peer{{Name: "b"}})
	finished := 0
	for topic := range maxReadsInFlight {
		for i := range events {
			b.Record(string(publication(nil, fmt.Sprint(topic), uint64(i+1), make([]byte, eventBytes))), 0, false)
		}
		a.Read(Key{"tenant", fmt.Sprint(topic)}, "", func(r Result) {
			finished++
			if len(r.Records) != events || !r.Complete {
				t.Errorf("a read has %d events, complete: %v", len(r.Records), r.Complete)
			}
		})
	}
	for round := 0; finished < maxReadsInFlight; round++ {
		a.Tick()
		a.deliver()
		if held := a.responded - finished*events*eventBytes; held > 24<<20 || round > 1000 {
			t.Fatalf("in round %d, the unfinished reads hold %d bytes", round, held)
		}
	}
}

// The responses to a burst of reads must not hold up the heartbeats of a slow link.
func TestFetchesStartWithFewBytesInFlight(t *testing.T) {
	const topics = 50
	for _, c := range []struct{ eventBytes, maxRounds int }{{100, 4}, {60_000, 7}} {
		a, b := newPair(256 << 20)
		a.Startup.Finish()
		a.SetPeers([]Peer{{Name: "b"}})
		finished := 0
		for topic := range topics {
			b.Record(string(publication(nil, fmt.Sprint(topic), 1, make([]byte, c.eventBytes))), 0, false)
			a.Read(Key{"tenant", fmt.Sprint(topic)}, "", func(r Result) { finished += len(r.Records) })
		}
		for round := 0; finished < topics; round++ {
			a.Tick()
			a.deliver()
			if (round == 0 && a.responded > 400_000) || round == c.maxRounds {
				t.Fatalf("events of %d bytes: %d reads and %d bytes after round %d",
					c.eventBytes, finished, a.responded, round)
			}
		}
	}
}

// FuzzRequests checks that no request of a peer can crash a node or exceed its budget.
func FuzzRequests(f *testing.F) {
	r := wire.HistoryRecord{Stamp: 1, ID: 1, Frame: string(publication(nil, "t", 1, []byte("[1]")))}
	f.Add(appendSection(appendClock(nil, 1), topicSection{Key{"tenant", "t"}, fifty, []wire.HistoryRecord{r, r}, nil}))
	m := &dropSummary{
		Bounds:           Bounds{logPosition{1, 0}, 50, 1 << 20, 1, 1},
		droppedSequences: []lastDroppedPublication{lastDroppedPublicationOf(record(1, 0), 1)},
	}
	f.Add(appendSection(appendClock(nil, 1), topicSection{Key{"tenant", "t"}, fifty, []wire.HistoryRecord{r}, m}))
	f.Add(appendSection(appendClock(nil, maxTimestamp), topicSection{Key: Key{"other", "t"}}))
	f.Add(appendSection(appendClock(nil, 1),
		topicSection{Key: Key{"tenant", "t"}, dropSummary: &dropSummary{Bounds: Bounds{clearedAt: 5}}}))
	f.Add(appendSection(appendClock(appendNumbers(nil, 1, 2, 3, 4, 5), 1), topicSection{Key: Key{"tenant", "t"}}))
	f.Add(appendCell(nil, cellOfTopic(Key{"tenant", "t"}, 1, time.Hour, 1)))
	f.Add([]byte("\x01\xa6tenant\xa1t\x07"))
	f.Fuzz(func(t *testing.T, body []byte) {
		a, _ := newPair(2 << 10)
		a.Record(r.Frame, 0, true)
		a.SetPeers([]Peer{{Name: "b"}})
		for _, kind := range []wire.RequestKind{
			wire.RequestTopicHandover, wire.RequestTopicCompare, wire.RequestTopicOffer, wire.RequestTopicFetchChunk,
			wire.RequestRoll, wire.RequestEvictedTopics, wire.RequestHistoryRepairStatus,
		} {
			a.serve(kind, body)
			a.Tick()
		}
		asResponse := peerFetch{
			reader:     &a.reader,
			read:       &historyRead{key: Key{"tenant", "t"}},
			completion: machine.NewCompletionGroup(func() {}),
		}
		asResponse.read.nodeSummary = a.roll.NodeSummary()
		asResponse.handleResponse(body, nil)
		if a.Stats().Bytes > 2<<10 {
			t.Errorf("after the request, the store has %+v, want at most 2 KiB", a.Stats())
		}
	})
}

func BenchmarkRecord(b *testing.B) {
	a, _ := newPair(256 << 20)
	payload := []byte(`["` + strings.Repeat("x", 80) + `"]`)
	frame := []byte(nil)
	id := uint64(0)
	var topics []string
	for i := range 1000 {
		topics = append(topics, fmt.Sprint("app.room.", i))
	}
	for b.Loop() {
		id++
		frame = publication(frame[:0], topics[id%1000], id, payload)
		a.Record(string(frame), 0, false)
	}
}

// Add is merge without marks.
func (s *Store) Add(wallMillis int64, k Key, entry route.TopicHistory, records ...wire.HistoryRecord) *Topic {
	return s.merge(wallMillis, k, entry, nil, records)
}
