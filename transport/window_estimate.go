package transport

import (
	"math"
	"time"
)

const (
	// maxQueueDelay is how much longer than the round trip of the empty line a pong should take.
	maxQueueDelay = int64(300 * time.Millisecond)
	// stallWindows is how many windows may follow an overdue ping before the limit begins. A lost
	// packet or a short pause of the client thus delays output, but makes no sender skip any.
	stallWindows = 3
	// minWindowBytes is the smallest window, and the least output between two pings.
	minWindowBytes = 2 << 10

	// Without a limit, a ping follows after windowPingInterval, or after windowPingBytes of output.
	windowPingInterval = int64(500 * time.Millisecond)
	windowPingBytes    = 32 << 10

	// windowLimitTime is how long the limit lasts after the window was last used up.
	windowLimitTime = int64(5 * time.Second)
	// windowDrainInterval is the least time between two drains, each of which idles the line for a
	// round trip.
	windowDrainInterval = int64(10 * time.Second)
	// maxPongWait is how long a missing pong can hold back output. By default, a client that is
	// silent for so long is disconnected.
	maxPongWait = int64(DefaultPingInterval + DefaultPongTimeout)
)

// deliveryWindow estimates how much output a client can take without delay. It has one ping in
// flight at a time. The output between two pings, divided by the time between their pongs, is a
// rate that the line can carry. The window is what that rate carries in a round trip plus
// maxQueueDelay, and it limits the output behind each ping once a pong has been overdue.
//
// A late pong means either a queue or a round trip that has grown, and the first round trip may
// have included a queue. The window therefore drains the line after a late pong, and measures it
// again.
//
// An overdue pong indicates a full line only while the client is silent. If other input arrives
// instead, the pong may be waiting behind that input, or the client may have responded only to a
// later ping, which RFC 6455 allows. Such input therefore enlarges the window by its own size, and
// makes the node repeat the ping.
//
// Times are in nanoseconds. A position counts the bytes queued for the client, and wraps around.
type deliveryWindow struct {
	pingedAt     int64  // when the latest ping was queued
	pingPosition uint32 // the position of that ping
	coveredBytes uint32 // the output between that ping and the one before
	pongAt       int64  // when the latest pong arrived
	pingNumber   uint8  // of the awaited ping and its repetitions, or else of the next ping
	awaitsPong   bool
	isPongUnread bool // the node has stopped reading since the ping, so the pong measures nothing
	phase        windowPhase

	inputBytes  int64 // the client's input since the latest ping
	repeatAt    int64 // the earliest time for repeating that ping
	hasNewInput bool  // input has arrived since the ping or its last repetition

	baseRoundTrip  int64 // of the empty line; 0 until the client has responded, because some never do
	bytesPerSecond int64
	limitedUntil   int64
	nextDrainAt    int64
}

type windowPhase uint8

const (
	windowMeasuresRate windowPhase = iota
	windowDrains                   // the window is closed until the next pong, when the line is empty
	windowMeasuresRoundTrip
)

// needsPing reports whether a ping should be queued now.
func (w *deliveryWindow) needsPing(now int64, position uint32) bool {
	usedBytes := position - w.pingPosition
	switch {
	case w.awaitsPong:
		return w.hasNewInput && now >= w.repeatAt
	case w.baseRoundTrip == 0 || w.phase != windowMeasuresRate:
		return true
	case w.isLimited(now) || now-w.pingedAt >= windowPingInterval:
		return usedBytes >= minWindowBytes
	}
	return usedBytes >= windowPingBytes
}

// onPing records that a ping has been queued. A repetition measures from the original.
func (w *deliveryWindow) onPing(now int64, position uint32) {
	w.repeatAt = now + stallWindows*w.targetRoundTrip()
	w.hasNewInput = false
	if w.awaitsPong {
		return
	}

	w.coveredBytes = position - w.pingPosition
	w.pingPosition = position
	w.pingedAt = now
	w.awaitsPong = true
	w.inputBytes = 0
}

// onInput records input from the client.
func (w *deliveryWindow) onInput(bytes int) {
	w.inputBytes += int64(bytes)
	w.hasNewInput = true
}

// onPause records that the node does not read from the client.
func (w *deliveryWindow) onPause() { w.isPongUnread = w.awaitsPong }

// onPong records the response to the ping.
func (w *deliveryWindow) onPong(now int64) {
	if !w.awaitsPong {
		return
	}

	roundTrip := max(now-w.pingedAt, 1)
	switch {
	case w.isPongUnread:
		w.phase = windowMeasuresRate
	case w.baseRoundTrip == 0:
		w.baseRoundTrip = roundTrip
	default:
		w.measure(now, roundTrip)
	}

	w.pongAt = now
	w.pingNumber++
	w.awaitsPong = false
	w.isPongUnread = false
}

func (w *deliveryWindow) measure(now, roundTrip int64) {
	if roundTrip > stallWindows*w.targetRoundTrip() {
		w.limitedUntil = now + windowLimitTime
	}
	isLimited := w.isLimited(now)

	// Under a limit, the lowest of many round trips would make every other pong of a line with
	// jitter late, and the window would shrink for good.
	wasLineEmpty := w.phase == windowMeasuresRoundTrip && w.coveredBytes < minWindowBytes
	if wasLineEmpty || (!isLimited && roundTrip < w.baseRoundTrip) {
		w.baseRoundTrip = roundTrip
	}

	// Unless the line was full, the rate is only a lower bound. Without a limit, old rates fade,
	// because the line may have changed.
	isLate := roundTrip > w.targetRoundTrip()
	rate := int64(w.coveredBytes) * int64(time.Second) / max(now-w.pongAt, int64(time.Millisecond))
	switch {
	case !isLimited:
		w.bytesPerSecond = max(rate, w.bytesPerSecond*7/8)
	case isLate || rate > w.bytesPerSecond:
		w.bytesPerSecond = rate
	}

	switch {
	case w.phase == windowDrains:
		w.phase = windowMeasuresRoundTrip
	case isLate && isLimited && now >= w.nextDrainAt:
		w.phase = windowDrains
		w.nextDrainAt = now + windowDrainInterval
	default:
		w.phase = windowMeasuresRate
	}
}

// freeBytes returns how much more output the client can take, or math.MaxInt if there is no limit.
// The caller has output to send, so the result 0 begins or extends the limit.
func (w *deliveryWindow) freeBytes(now int64, position uint32) int {
	waited := now - w.pingedAt
	if w.baseRoundTrip == 0 || w.isPongUnread || (w.awaitsPong && waited > maxPongWait) {
		return math.MaxInt
	}

	sizeBytes := max(w.bytesPerSecond*(w.targetRoundTrip()/int64(time.Millisecond))/1000, minWindowBytes)
	switch {
	case w.phase == windowDrains:
		sizeBytes = 0
	case w.isLimited(now):
	case w.awaitsPong && waited > w.targetRoundTrip():
		sizeBytes *= stallWindows
	default:
		return math.MaxInt
	}

	// A few small messages delay no pong, and must not disturb a drain.
	if w.awaitsPong && w.inputBytes >= minWindowBytes {
		sizeBytes += w.inputBytes
	}

	free := sizeBytes - int64(position-w.pingPosition)
	if free <= 0 {
		w.limitedUntil = now + windowLimitTime
		return 0
	}
	return int(min(free, math.MaxInt32))
}

func (w *deliveryWindow) targetRoundTrip() int64 { return w.baseRoundTrip + maxQueueDelay }

func (w *deliveryWindow) isLimited(now int64) bool { return now < w.limitedUntil }
