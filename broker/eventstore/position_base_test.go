package eventstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// applyPositionText is a client's rule for the texts of x_position_parts.
func applyPositionText(stored, text []byte) []byte {
	if text[0] != tokenSeparator && text[0] != amendmentSeparator {
		return append(stored[:0], text...)
	}

	base, _, _ := bytes.Cut(stored, []byte{tokenSeparator})
	return append(base, text...)
}

// partsClient is a client with x_position_parts.
type partsClient struct {
	*testNode
	t      testing.TB
	reader *SessionReader
	held   map[uint64]bool // the subscriptions that have started
}

func newPartsClient(t testing.TB) *partsClient {
	c := &partsClient{testNode: newTestNode(1, DefaultMaxBytes), t: t, held: map[uint64]bool{}}
	c.reader, _ = c.store.Resume(c.now, &Resume{SignatureScope: "ann", AcceptsParts: true})
	c.run(0)
	return c
}

func (c *partsClient) subscribe(id uint64) {
	c.held[id] = true
	c.reader.AddSubscription(c.now, id, id, 0)
	c.reader.AnnounceNewSubscriptions()
}

func (c *partsClient) subscribeToMany(count uint64) {
	for id := range count {
		c.subscribe(id + 1)
	}
}

func (c *partsClient) unsubscribe(id uint64) {
	delete(c.held, id)
	c.reader.RemoveSubscription(c.now, id)
}

func (c *partsClient) receive(sequence uint64) {
	c.reader.useSequence(sequence, func(x *onceSequenceState) { x.highestDeliveredSeq++ })
}

func (c *partsClient) parse() *Position {
	c.t.Helper()
	p, err := c.store.ParsePosition(c.now, "ann", c.position)
	if err != nil {
		c.t.Fatalf("parse the client's position: %v", err)
	}
	return p
}

// reconnect resumes the subscriptions in c.held, and returns those that the position lacks.
func (c *partsClient) reconnect() (fresh []ResumingSubscription) {
	call := &Resume{SignatureScope: "ann", AcceptsParts: true, Position: c.parse()}
	for _, id := range slices.Sorted(maps.Keys(c.held)) {
		call.KeptSubscriptions = append(call.KeptSubscriptions, ResumingSubscription{ID: id, Key: id})
	}

	c.reader.Close()
	c.reader, fresh = c.store.Resume(c.now, call)
	return fresh
}

// sentBytes returns the bytes of the positions that f causes.
func (c *partsClient) sentBytes(f func()) int {
	before := c.positionBytes
	f()
	return c.positionBytes - before
}

// checkPosition compares the client's position with its reader.
func (c *partsClient) checkPosition() {
	c.t.Helper()
	c.reader.sendPosition()
	p := c.parse()

	if want := slices.Sorted(maps.Keys(c.held)); !slices.Equal(p.subscriptionIDs, want) {
		c.t.Fatalf("the position has the subscriptions %v, want %v", p.subscriptionIDs, want)
	}
	if len(c.held) == 0 {
		return
	}

	i := 0
	check := func(x *onceSequenceState, _ int64) {
		if i == len(p.onceSequences) {
			c.t.Fatalf("the position has only %d of %d sequences", i, c.reader.onceSequences.count)
		}
		if got := p.onceSequences[i]; got.id != x.idInPositions || got.highestDeliveredSeq != x.highestDeliveredSeq {
			c.t.Fatalf("sequence %d of the position is %+v, want %+v", i, got, x)
		}
		i++
	}
	c.reader.onceSequences.eachLatest(maxSequencesPerReader, &c.store.sequenceStates, check)
}

func TestPositionInPartsEqualsTheWholeOne(t *testing.T) {
	for seed, size := range []struct{ topics, writers uint64 }{{3, 3}, {40, 5}, {5, 40}, {300, 300}, {30, 3000}} {
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		c := newPartsClient(t)

		for range 3000 {
			id := 1 + random.Uint64N(size.topics)
			switch action := random.IntN(100); {
			case action < 25:
				c.subscribe(id)
			case action < 40:
				c.unsubscribe(id)
			case action < 45:
				c.reader.AddEarlySubscription(c.now, id, id)
			case action < 75:
				for range 1 + random.Uint64N(size.writers/20+1) {
					c.receive(1 + random.Uint64N(size.writers))
				}
			case action < 78:
				c.checkPosition()
				delete(c.held, id)
				if fresh := c.reconnect(); len(fresh) > 0 {
					t.Fatalf("%+v: the resume starts %v anew", size, fresh)
				}
			case action < 79:
				c.run(random.Int64N(2 * minute))
			case action < 80:
				c.reader.acceptsParts = random.IntN(4) != 0 // as after a resume by another library
			default:
				c.checkPosition()
			}
		}
	}
}

func TestSubscriptionCostsNoMoreThanTheEarlierOnes(t *testing.T) {
	bytesFor := func(count uint64) int {
		c := newPartsClient(t)
		return c.sentBytes(func() { c.subscribeToMany(count) })
	}

	few, many := bytesFor(100), bytesFor(10_000)

	if many > 100*few {
		t.Errorf("100 subscriptions take %d bytes and 10,000 take %d, want at most 100 times as many", few, many)
	}
}

func TestEndedSubscriptionsLeaveTheBase(t *testing.T) {
	const held, jobs = 1000, 10_000
	c := newPartsClient(t)
	c.subscribeToMany(held)
	size := len(c.position)

	sent := c.sentBytes(func() {
		for id := uint64(1); id <= jobs; id++ {
			c.unsubscribe(id)
			c.subscribe(held + id)
			if len(c.position) > size*5/2 {
				t.Fatalf("after %d jobs, the position has grown from %d to %d bytes", id, size, len(c.position))
			}
		}
	})

	if got := sent / jobs; got > 300 {
		t.Errorf("a job takes %d bytes of positions, want at most 300", got)
	}
}

func TestResumeRepeatsNeitherSubscriptionsNorSequences(t *testing.T) {
	c := newPartsClient(t)
	c.subscribeToMany(1000)
	for sequence := range uint64(1000) {
		c.receive(sequence + 1)
	}
	c.reader.sendPosition()
	c.reader.sendPosition() // moves the sequences into a new base

	sent := c.sentBytes(func() {
		c.receive(500)
		c.reader.sendPosition()
		c.reconnect()
		c.receive(501)
		c.checkPosition()
	})

	if sent > 400 {
		t.Errorf("two positions around a resume take %d bytes, want at most 400", sent)
	}
}

func TestClientCannotChangeItsBase(t *testing.T) {
	c := newPartsClient(t)
	c.subscribeToMany(100)
	earlierBase, _, _ := bytes.Cut(slices.Clone(c.position), []byte("."))
	c.unsubscribe(7)
	c.checkPosition()
	base, token, _ := bytes.Cut(c.position, []byte("."))
	firstAmendment := bytes.Split(base, []byte("~"))[1]

	for name, parts := range map[string][][]byte{
		"without its base":           {token},
		"with an empty base":         {[]byte("."), token},
		"without the last amendment": {earlierBase, []byte("."), token},
		"with a further amendment":   {base, []byte("~"), firstAmendment, []byte("."), token},
		"without its token":          {base},
	} {
		if _, err := c.store.ParsePosition(c.now, "ann", slices.Concat(parts...)); err == nil {
			t.Errorf("a position %s is accepted", name)
		}
	}
}

// FuzzPositionWithBase signs its input, as a client of a cluster without an identity secret can.
func FuzzPositionWithBase(f *testing.F) {
	c := newPartsClient(f)
	c.subscribe(1)
	c.receive(1)
	c.reader.useSequence(1, func(x *onceSequenceState) { c.reader.recordSkipped(x, skippedRange{1, 2, 3}) })
	c.store.floors.RecordPast(c.now, c.reader.subscriber(1), c.reader, pastOfSequences(2))
	c.reader.receivedEvents.add(1, 1, 0)

	var lists, amendment, progress messageEncoder
	c.reader.appendSubscriptionIDs(&lists)
	c.reader.appendSequences(&lists, 1, maxFloorsInPosition)
	amendment.writeIDs([]uint64{2})
	amendment.writeIDs([]uint64{3})
	c.reader.appendProgress(&progress)
	f.Add(lists.buf, amendment.buf, progress.buf)

	f.Fuzz(func(t *testing.T, lists, amendment, progress []byte) {
		c := newPartsClient(t)
		encoding := base64.RawURLEncoding
		text := []byte(encoding.EncodeToString(lists) + "~" + encoding.EncodeToString(amendment))

		var e messageEncoder
		c.reader.beginPosition(&e)
		e.writeFlags(true, true)
		e.writeBaseReference(&positionBase{digest: sha256.Sum256(text)}, c.now)
		token := c.store.signer.encodeToken(purposePositionToken, "ann", append(e.buf, progress...))
		c.position = slices.Concat(text, []byte("."), token)
		if _, err := c.store.ParsePosition(c.now, "ann", c.position); err != nil {
			return
		}

		c.store.config.StepLimit = 1 // so that the reader continues the base
		c.held[1] = true
		c.reconnect()
		c.run(minute)
		c.receive(1)
		c.subscribe(4)
		c.parse()
	})
}
