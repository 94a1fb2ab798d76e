package rooms

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"kleeblatt/chaos/bench/websocket"
	"kleeblatt/internal/ops/bench/histogram"
)

const (
	// payloadBytes gives an EVENT in JSON about 210 bytes.
	payloadBytes = 160
	// sendBatch bounds the publications between two polls, so that a generator that is behind still
	// reads.
	sendBatch = 64
	// sendGrace is how long after the end of a step late publications are still sent.
	sendGrace = time.Second
	// quietTimeout is how long a step waits for missing events after the last one has arrived.
	quietTimeout = 10 * time.Second
	// callInterval is the time between the bystander's calls.
	callInterval = 10 * time.Millisecond
)

// A payload begins with stampMarker and a stamp in hexadecimal: the source, the sequence number and
// the scheduled time.
const (
	stampMarker = "~"
	stampBytes  = 1 + 4 + 8
)

// Step is a period with a fixed rate. The load runs from Start, and is measured from MeasureFrom
// until End.
type Step struct {
	DeliveriesPerSecond     float64       // in the rooms
	BroadcastInterval       time.Duration // the time between events to all members; 0: none
	Calls                   bool          // makes the bystander call
	Start, MeasureFrom, End time.Time
}

// Report is the result of a step.
type Report struct {
	Delivered uint64 // the events that arrived within the measured period
	Unsent    uint64 // the publications that the generator had no time to send
	// The percentiles cover the messages that were scheduled within the measured period. The send
	// delay is the part of the publications' latency that passed before they were sent.
	P50, P99, SendDelayP99, CallP99 time.Duration
}

// stepRun is the state of a running step. Its times count from the step's start.
type stepRun struct {
	*Generator
	step                            Step
	start                           time.Time
	measureFrom, end                time.Duration
	next                            int // the number of the next publication in a room
	nextBroadcastDue, nextCallDue   time.Duration
	inFlight                        int // deliveries and calls
	lastProgress                    time.Duration
	delivered                       uint64
	payload, message, input         []byte
	latency, sendDelay, callLatency histogram.Histogram
}

// Run runs a step and waits for its events and responses. It fails unless each of them arrives once
// and in order.
func (g *Generator) Run(ctx context.Context, step Step) (Report, error) {
	r := &stepRun{
		Generator:   g,
		step:        step,
		start:       time.Now().Add(time.Until(step.Start)), // with a monotonic reading
		measureFrom: step.MeasureFrom.Sub(step.Start),
		end:         step.End.Sub(step.Start),
		payload:     []byte(stampMarker + strings.Repeat("0", payloadBytes-len(stampMarker))),
		input:       make([]byte, readBufferBytes),
	}
	if step.BroadcastInterval == 0 {
		r.nextBroadcastDue = r.end
	}
	if !step.Calls {
		r.nextCallDue = r.end
	}
	for r.isSending() || min(r.nextBroadcastDue, r.nextCallDue) < r.end || r.inFlight > 0 {
		if ctx.Err() != nil {
			return Report{}, context.Cause(ctx)
		}
		if r.inFlight > 0 && r.now()-r.lastProgress > quietTimeout {
			return Report{}, fmt.Errorf("%d events or responses were lost", r.inFlight)
		}
		if err := r.serveBystanders(); err != nil {
			return Report{}, err
		}
		isBehind, err := r.sendDue()
		if err != nil {
			return Report{}, err
		}
		if err := g.poller.poll(!isBehind, r.receive); err != nil {
			return Report{}, err
		}
	}
	report := Report{
		Delivered:    r.delivered,
		P50:          time.Duration(r.latency.Quantile(0.5)),
		P99:          time.Duration(r.latency.Quantile(0.99)),
		SendDelayP99: time.Duration(r.sendDelay.Quantile(0.99)),
		CallP99:      time.Duration(r.callLatency.Quantile(0.99)),
	}
	for ; r.nextDue() < r.end; r.next++ {
		report.Unsent++
	}
	return report, nil
}

func (r *stepRun) now() time.Duration { return time.Since(r.start) }

func (r *stepRun) nextDue() time.Duration {
	if r.step.DeliveriesPerSecond == 0 {
		return r.end
	}
	return time.Duration(float64(r.next) * float64(time.Second) * deliveriesPerPublication / r.step.DeliveriesPerSecond)
}

func (r *stepRun) isSending() bool { return r.nextDue() < r.end && r.now() < r.end+sendGrace }

// serveBystanders sends the broadcast and the call that are due. It also reads the bystanders'
// sockets out of turn, so that the time of a call does not include the generator's own backlog of
// events.
func (r *stepRun) serveBystanders() error {
	c, now := r.caller().conn, r.now()
	if due := r.nextBroadcastDue; due < r.end && due <= now {
		r.message = r.protocol.appendPublish(r.message[:0], c, r.broadcastTopic,
			r.stamp(broadcastSource, r.broadcasts, due))
		r.broadcasts++
		r.nextBroadcastDue += r.step.BroadcastInterval
		if err := r.send(c, len(r.order)); err != nil {
			return err
		}
	}
	if due := r.nextCallDue; due < r.end && due <= now {
		r.message = r.protocol.appendCall(r.message[:0], c, r.procedure, r.stamp(callSource, r.calls, due))
		r.calls++
		r.nextCallDue += callInterval
		if err := r.send(c, 1); err != nil {
			return err
		}
	}
	if r.calls == r.caller().received[responseSource] {
		return nil
	}
	return r.bystanderPoller.poll(false, r.receive)
}

// sendDue sends a batch of the publications that are due, and reports whether the batch was full.
func (r *stepRun) sendDue() (isBehind bool, err error) {
	for range sendBatch {
		now := r.now()
		due := r.nextDue()
		if due > now || !r.isSending() {
			return false, nil
		}
		if due >= r.measureFrom {
			r.sendDelay.Record(int64(now - due))
		}
		if err := r.publish(due); err != nil {
			return false, err
		}
	}
	return true, nil
}

// publish sends the next publication. The topics alternate between consecutive publications, and
// for each member.
func (r *stepRun) publish(due time.Duration) error {
	position := r.next % len(r.order)
	cycle := r.next / len(r.order)
	m := &r.clients[r.order[position]]
	topic := (position + cycle) % 2
	source := m.indexInRoom
	deliveries := Size
	if topic == ownTopic {
		source = ownSource
		deliveries = 1
	}
	r.message = r.protocol.appendPublish(r.message[:0], m.conn, m.topics[topic], r.stamp(source, m.sent[topic], due))
	m.sent[topic]++
	r.next++
	return r.send(m.conn, deliveries)
}

// send sends r.message, which causes the given number of deliveries.
func (r *stepRun) send(c *websocket.Conn, deliveries int) error {
	r.inFlight += deliveries
	r.lastProgress = r.now()
	return c.Send(r.message)
}

// stamp returns the payload with a new stamp. It is valid until the next call.
func (r *stepRun) stamp(source int, number uint32, due time.Duration) []byte {
	stamp := [stampBytes]byte{byte(source)}
	binary.BigEndian.PutUint32(stamp[1:], number)
	binary.BigEndian.PutUint64(stamp[5:], uint64(due))
	hex.Encode(r.payload[len(stampMarker):], stamp[:])
	return r.payload
}

// receive reads the messages that have arrived for client i.
func (r *stepRun) receive(i int) error {
	m := &r.clients[i]
	if err := m.conn.Receive(r.input, func(message []byte) error { return r.handle(m, message) }); err != nil {
		return fmt.Errorf("client %d: %w", i, err)
	}
	return nil
}

// handle handles one WebSocket message, which may contain several payloads.
func (r *stepRun) handle(m *member, message []byte) error {
	_, text, found := bytes.Cut(message, []byte(stampMarker))
	err := r.protocol.handleControl(m.conn, message, found)
	for ; found && err == nil; _, text, found = bytes.Cut(text, []byte(stampMarker)) {
		var source int
		var due time.Duration
		source, due, err = m.check(text)
		if err != nil {
			break
		}
		if source == callSource {
			response := r.stamp(responseSource, m.received[callSource]-1, due)
			r.message = r.protocol.appendResponse(r.message[:0], message, r.procedure, response)
			err = r.send(m.conn, 0)
		} else {
			r.record(source, due)
		}
	}
	return err
}

// record counts an event or response that has arrived.
func (r *stepRun) record(source int, due time.Duration) {
	now := r.now()
	latency := &r.latency
	r.inFlight--
	r.lastProgress = now
	if source == responseSource {
		latency = &r.callLatency
	} else if now >= r.measureFrom && now < r.end {
		r.delivered++
	}
	if due >= r.measureFrom {
		latency.Record(int64(now - due))
	}
}

// check counts a payload if it is the next one of its source, and returns the source and the
// scheduled time. text begins with the payload's stamp.
func (m *member) check(text []byte) (source int, due time.Duration, err error) {
	var stamp [stampBytes]byte
	text = text[:min(len(text), 2*stampBytes)]
	if n, _ := hex.Decode(stamp[:], text); n < stampBytes || stamp[0] >= sourceCount {
		return 0, 0, fmt.Errorf("a message has the invalid stamp %q", text)
	}
	source, number := int(stamp[0]), binary.BigEndian.Uint32(stamp[1:])
	if number != m.received[source] {
		return 0, 0, fmt.Errorf("message %d arrived in place of message %d", number, m.received[source])
	}
	m.received[source]++
	return source, time.Duration(binary.BigEndian.Uint64(stamp[5:])), nil
}
