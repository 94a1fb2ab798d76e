package transport

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

const (
	testRowBytes = 150
	// thinLineRate is 200 kbit/s, in bytes per second.
	thinLineRate = 25_000
	fastLineRate = 10_000_000
)

// testLine describes the path to a client, with an unlimited buffer in front of it.
type testLine struct {
	rate      func(now time.Duration) int // bytes per second
	roundTrip func(now time.Duration) time.Duration
	// earlierBytes are still in the buffer when the first ping is sent.
	earlierBytes int
	// stopsPongsAt is the time from which the client ignores pings, or 0.
	stopsPongsAt time.Duration
	// skipsPongAt is the time after which the client omits one pong, or 0.
	skipsPongAt time.Duration
	// input is what the client sends, in bytes per second. It may be nil.
	input func(now time.Duration) int
	// Pongs wait behind that input from uploadStart to uploadEnd.
	uploadStart, uploadEnd time.Duration
}

func constant[T any](v T) func(time.Duration) T { return func(time.Duration) T { return v } }

// during returns a function whose value is inside from start to end, and outside otherwise.
func during[T any](start, end time.Duration, inside, outside T) func(time.Duration) T {
	return func(now time.Duration) T {
		if now >= start && now < end {
			return inside
		}
		return outside
	}
}

// feedResult describes the time after the start of a measurement.
type feedResult struct {
	skippedRows  int
	sentBytes    int
	longestQueue time.Duration // what a response would have waited in the buffer
	pings        int
}

// playFeed changes rows every 200 ms, and sends them as far as a window allows. It measures from
// start to end.
func playFeed(line testLine, rows func(time.Duration) int, start, end time.Duration) feedResult {
	const (
		step          = time.Millisecond
		retryInterval = 50 * time.Millisecond
		feedInterval  = 200 * time.Millisecond
	)

	var (
		w        deliveryWindow
		result   feedResult
		position = uint32(math.MaxUint32 - 100_000) // wraps around during the run

		bufferedBytes    = float64(line.earlierBytes)
		bytesAheadOfPing = math.Inf(1)
		pongAt           = time.Duration(math.MaxInt64)
		waitingRows      int
		isPingSkipped    bool
	)

	freeBytes := func(now time.Duration) int {
		if w.needsPing(int64(now), position) {
			if !w.awaitsPong || isPingSkipped { // otherwise the original's pong comes first
				bytesAheadOfPing = bufferedBytes
				isPingSkipped = false
			}
			w.onPing(int64(now), position)
			result.pings++
		}
		return w.freeBytes(int64(now), position)
	}

	freeBytes(0)
	for now := step; now < end; now += step {
		if now == start {
			result = feedResult{}
		}

		carried := float64(line.rate(now)) * step.Seconds()
		bufferedBytes = max(bufferedBytes-carried, 0)
		bytesAheadOfPing -= carried
		if bytesAheadOfPing < 0 && (line.stopsPongsAt == 0 || now < line.stopsPongsAt) {
			bytesAheadOfPing = math.Inf(1)
			pongAt = now + line.roundTrip(now)
		}
		if line.input != nil && line.input(now) > 0 {
			w.onInput(int(float64(line.input(now)) * step.Seconds()))
		}

		isUploading := now >= line.uploadStart && now < line.uploadEnd
		switch {
		case now < pongAt || isUploading:
		case line.skipsPongAt != 0 && now >= line.skipsPongAt:
			pongAt = math.MaxInt64
			line.skipsPongAt = 0
			isPingSkipped = true
			w.onInput(6) // the pong of a later ping
		default:
			pongAt = math.MaxInt64
			w.onPong(int64(now))
		}

		if now%feedInterval == 0 {
			result.skippedRows += waitingRows
			waitingRows = rows(now)
		}
		for now%retryInterval == 0 && waitingRows > 0 && freeBytes(now) > 0 {
			waitingRows--
			position += testRowBytes
			bufferedBytes += testRowBytes
			result.sentBytes += testRowBytes
		}

		if rate := line.rate(now); rate > 0 {
			queue := time.Duration(bufferedBytes / float64(rate) * float64(time.Second))
			result.longestQueue = max(result.longestQueue, queue)
		}
	}
	return result
}

func jitter(least, most time.Duration) func(time.Duration) time.Duration {
	random := rand.New(rand.NewPCG(1, 2))
	return func(time.Duration) time.Duration { return least + time.Duration(random.Int64N(int64(most-least))) }
}

func TestWindowSkipsNothingOnALineThatCarriesTheFeed(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	fast, near, distant := constant(fastLineRate), constant(20*ms), constant(800*ms)
	steady := constant(200) // 150 KB/s

	tests := []struct {
		name  string
		line  testLine
		rows  func(time.Duration) int
		start time.Duration
	}{
		{"near", testLine{rate: fast, roundTrip: near}, steady, 0},
		{"distant", testLine{rate: fast, roundTrip: distant}, steady, 0},
		{"very distant", testLine{rate: fast, roundTrip: constant(3 * s)}, steady, 0},
		{"distant and almost full", testLine{rate: constant(160_000), roundTrip: distant}, steady, 0},
		{"distant with a burst", testLine{rate: fast, roundTrip: distant}, during(20*s, 22*s, 5000, 10), 0},
		{"jitter", testLine{rate: fast, roundTrip: jitter(50*ms, 700*ms)}, steady, 0},
		{"short stall", testLine{rate: during(20*s, 20*s+700*ms, 0, fastLineRate), roundTrip: near}, steady, 0},
		{
			"distant with a lost packet",
			testLine{rate: during(20*s, 21*s+600*ms, 0, fastLineRate), roundTrip: distant}, steady, 0,
		},
		{"thin, without pongs", testLine{rate: constant(thinLineRate), roundTrip: near, stopsPongsAt: 1}, steady, 0},

		{"after a long stall", testLine{rate: during(20*s, 25*s, 0, fastLineRate), roundTrip: near}, steady, 26 * s},
		{
			"jitter, after a long stall",
			testLine{rate: during(20*s, 25*s, 0, fastLineRate), roundTrip: jitter(50*ms, 700*ms)}, steady, 60 * s,
		},
		{
			"after a thin stretch",
			testLine{rate: during(0, 20*s, thinLineRate, fastLineRate), roundTrip: near}, steady, 22 * s,
		},
		{
			"after the round trip has grown",
			testLine{rate: fast, roundTrip: during(0, 20*s, 20*ms, 2*s)}, steady, 60 * s,
		},
		{"after a skipped pong", testLine{rate: fast, roundTrip: near, skipsPongAt: 20 * s}, steady, 23 * s},
		{
			"during an upload",
			testLine{
				rate: fast, roundTrip: near,
				input: during(20*s, 40*s, 160_000, 0), uploadStart: 20 * s, uploadEnd: 40 * s,
			},
			steady, 0,
		},
		{"after the pongs have ended", testLine{rate: fast, roundTrip: near, stopsPongsAt: 5 * s}, steady, 66 * s},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := playFeed(tt.line, tt.rows, tt.start, 2*time.Minute)

			if got.skippedRows != 0 {
				t.Errorf("skipped %d rows after %v, want none", got.skippedRows, tt.start)
			}
		})
	}
}

func TestWindowKeepsAThinLineBusyAndItsQueueShort(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	const start, end = 40 * s, 100 * s
	thin, near := constant(thinLineRate), constant(50*ms)

	tests := []struct {
		name     string
		line     testLine
		rows     int
		maxQueue time.Duration
	}{
		{"slight overload", testLine{rate: thin, roundTrip: near}, 40, 1500 * ms},
		{"sixfold overload", testLine{rate: thin, roundTrip: near}, 200, s},
		{"sixtyfold overload", testLine{rate: thin, roundTrip: near}, 2000, s},
		{"very thin", testLine{rate: constant(4000), roundTrip: constant(400 * ms)}, 50, 1500 * ms},
		{"distant", testLine{rate: thin, roundTrip: constant(800 * ms)}, 200, 2 * s},
		{"jitter", testLine{rate: thin, roundTrip: jitter(50*ms, 400*ms)}, 200, 2 * s},
		{"busy before the first ping", testLine{rate: thin, roundTrip: near, earlierBytes: 50_000}, 60, s},
		{"with input", testLine{rate: thin, roundTrip: near, input: constant(5000)}, 200, s},
		{"after a skipped first pong", testLine{rate: thin, roundTrip: near, skipsPongAt: 1}, 60, 2 * s},
		{
			"after an upload",
			testLine{
				rate: thin, roundTrip: near,
				input: during(10*s, 20*s, 10_000, 0), uploadStart: 10 * s, uploadEnd: 20 * s,
			},
			200, s,
		},
		{"fast at first", testLine{rate: during(0, 20*s, fastLineRate, thinLineRate), roundTrip: near}, 200, s},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := playFeed(tt.line, constant(tt.rows), start, end)

			if got.longestQueue > tt.maxQueue {
				t.Errorf("the queue took up to %v, want at most %v", got.longestQueue, tt.maxQueue)
			}
			if capacity := tt.line.rate(end) * int((end-start)/s); got.sentBytes < capacity*3/4 {
				t.Errorf("sent %d bytes, want at least three quarters of %d", got.sentBytes, capacity)
			}
		})
	}
}

func TestWindowPingsRarelyOnAFastLine(t *testing.T) {
	line := testLine{rate: constant(fastLineRate), roundTrip: constant(time.Millisecond)}

	for rows, maxPings := range map[int]int{0: 1, 1: 25, 50: 120} {
		got := playFeed(line, constant(rows), 0, time.Minute)

		if got.pings > maxPings {
			t.Errorf("%d rows: %d pings in a minute, want at most %d", rows, got.pings, maxPings)
		}
	}
}

func TestWindowIgnoresAPongThatWaitedForTheNode(t *testing.T) {
	const s = int64(time.Second)
	var w deliveryWindow
	w.onPing(0, 0)
	w.onPong(s / 100)

	w.onPing(s, 100_000)
	w.onPause()
	if got := w.freeBytes(10*s, 1_000_000); got != math.MaxInt {
		t.Errorf("while the pong is unread: %d bytes are free, want no limit", got)
	}

	w.onPong(11 * s)
	w.onPing(11*s, 1_000_000)
	if got := w.freeBytes(11*s, 2_000_000); got != math.MaxInt {
		t.Errorf("after the pong: %d bytes are free, want no limit", got)
	}
}
