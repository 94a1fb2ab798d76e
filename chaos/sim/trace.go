package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// tracer hashes all events of a run into one digest. Two runs with the same digest were identical.
type tracer struct {
	digest uint64
	output io.Writer
}

func newTracer(out io.Writer) tracer { return tracer{digest: 0x6b6c6565, output: out} }

// mixBits is the finalizer of splitmix64: each bit of the input changes half of the output.
func mixBits(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (t *tracer) addToDigest(x uint64) { t.digest = mixBits(t.digest ^ x + 0x9e3779b97f4a7c15) }

func (t *tracer) addBytesToDigest(b []byte) {
	t.addToDigest(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		t.addToDigest(binary.LittleEndian.Uint64(b))
	}
	for _, c := range b {
		t.addToDigest(uint64(c))
	}
}

// hashEvent adds a simulator event to the run's digest: the event's time, kind, location and bytes.
func (w *World) hashEvent(kind, where uint64, b []byte) {
	w.tracer.addToDigest(uint64(w.now))
	w.tracer.addToDigest(kind<<56 ^ where)
	w.tracer.addBytesToDigest(b)
}

// The kinds of event for hashEvent.
const (
	traceIteration = 1 + iota
	traceLink
	traceClient
	traceSwim
	traceText
)

// logf writes a line to the trace, if there is one. The text is not part of the digest.
func (w *World) logf(format string, args ...any) {
	if w.tracer.output == nil {
		return
	}

	fmt.Fprintf(w.tracer.output, "%11.6f ", float64(w.now-w.startedAt)/1e9)
	fmt.Fprintf(w.tracer.output, format, args...)
	fmt.Fprintln(w.tracer.output)
}

// nodeLogTracer adds the log of a process to the trace, without the real time at the start of each
// line.
type nodeLogTracer struct{ process *process }

func (t nodeLogTracer) Write(line []byte) (int, error) {
	_, text, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
	t.process.site.world.logf("%v logs %s", t.process, text)
	return len(line), nil
}
