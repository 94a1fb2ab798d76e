package tail

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// view watches the nodes a and b, which have two workers each.
type view struct {
	now    int64
	a, b   [2]Taps
	merger *Merger
	output string
}

func newView() *view {
	v := &view{merger: NewMerger()}
	v.poll(1)
	return v
}

func reportOf(now int64, workers *[2]Taps) []byte {
	r := Report{Now: now, PeerNames: []string{"", "b"}}
	for i := range workers {
		s, _ := workers[i].Poll(now, Request{Filter: Filter{Payloads: true}}, len(workers))
		r.Sections = append(r.Sections, s)
	}
	return r.Encode()
}

func (v *view) poll(times int) {
	for range times {
		v.now += int64(PollInterval)
		v.merger.OnPoll(v.now)
		v.merger.OnResponse(v.now, Response{Node: "a", Report: reportOf(v.now, &v.a)})
		v.merger.OnResponse(v.now, Response{Node: "b", Report: reportOf(v.now, &v.b)})
		for _, l := range v.merger.TakeLines(v.now) {
			v.output += l.Node + " " + l.Kind + " " + l.Text + l.Payload + "\n"
		}
	}
}

func (v *view) expect(t *testing.T, texts ...string) {
	t.Helper()
	v.poll(silentPolls + 4)
	for _, text := range texts {
		if strings.Count(v.output, text) != 1 {
			t.Errorf("want %q once in:\n%s", text, v.output)
		}
	}
}

func TestCountIsExactOnlyIfAllWorkersReport(t *testing.T) {
	deliver := func(v *view, worker int, workers uint64) {
		v.b[worker].Add(&Record{Kind: Delivery, At: v.now, Fanout: Fanout{Sent: 2, Workers: workers}})
	}
	for _, c := range []struct {
		name, want string
		act        func(*view)
	}{
		{"all", "5 receivers", func(v *view) {
			deliver(v, 0, 3)
			v.poll(2)
			deliver(v, 1, 3)
		}},
		{"silent node", "at least 1 receiver", func(*view) {}},
		{"silent worker", "at least 3 receivers", func(v *view) { deliver(v, 0, 3) }},
		{"subscriber has left", "5 receivers", func(v *view) {
			v.poll(1)
			deliver(v, 0, 1)
			v.poll(1)
			deliver(v, 1, 3)
		}},
		{"lost report", "at least 3 receivers", func(v *view) {
			deliver(v, 1, 3)
			reportOf(v.now, &v.b)
			deliver(v, 0, 1)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := newView()
			v.a[0].Add(&Record{Kind: Publish, At: v.now, Fanout: Fanout{Sent: 1, Workers: 1, NodeSlots: []byte{1}}})
			c.act(v)
			v.expect(t, "a publish "+c.want)
		})
	}
}

func TestFloodDoesNotHideRefusal(t *testing.T) {
	v := newView()
	taps := &v.a[0]
	for id := uint64(0); taps.Inspect(v.now, Publish, "", ""); id++ {
		taps.Add(&Record{Kind: Publish, At: v.now, Publication: id})
	}
	for id := uint64(0); taps.Inspect(v.now, Call, "", ""); id++ {
		taps.BeginCall(id, &Record{Kind: Call, At: v.now}, false)
	}
	taps.Add(&Record{Kind: Refused, At: v.now})
	v.expect(t, "a refused", "skipped (publish, call)")
}

func TestStalledViewerLosesItsTaps(t *testing.T) {
	v := newView()
	v.now += int64(leaseDuration)
	if v.a[0].Inspect(v.now, Publish, "", "") || v.a[0].IsActive() {
		t.Error("the tap has outlasted its lease")
	}
	v.expect(t, "a skipped lines were lost")
}

func TestNodesThatCannotBeWatchedAreNamed(t *testing.T) {
	v := &view{merger: NewMerger()}
	for i := range uint64(MaxViewers) {
		v.b[1].Poll(0, Request{Viewer: i + 1}, 2)
	}
	v.merger.OnResponse(0, Response{Node: "c", Report: reportOf(0, new([2]Taps))})
	v.poll(2)
	v.b[1].Poll(v.now, Request{Viewer: 1, Stop: true}, 2)
	v.expect(t, "b missing cannot see this node: it already has", "b watching", "c missing")
}

func TestLargePayloadsAreTruncated(t *testing.T) {
	v := newView()
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		_, p := codec.AppendPayload(nil, s, []any{s.String() + strings.Repeat("y", 1<<20)}, nil)
		v.a[0].Add(&Record{Kind: Publish, At: v.now, Payload: PayloadOf(s, p)})
	}
	v.expect(t, `["json`+strings.Repeat("y", maxPayloadBytes-6)+"…", `["msgpackyyy`, `["cboryyy`)
}

func TestRecheckCountsSessionsOfAllNodes(t *testing.T) {
	v := newView()
	recheck := func(user, label string, sessions uint64) {
		v.a[0].Add(&Record{Kind: RecheckRequest, At: v.now, User: user, Text: label})
		for id := range sessions {
			v.b[id%2].Add(&Record{Kind: Recheck, At: v.now, User: user, Session: id})
		}
	}
	recheck("ann", "first", 3)
	recheck("ann", "overlapping", 3)
	recheck("Ann", "misspelled", 0)
	v.poll(2)
	recheck("ann", "later", 1)
	v.poll(8)
	recheck("ann", "lost", 1)
	reportOf(v.now, &v.b)
	v.expect(t, "recheck 3 sessions; first",
		"recheck 3 sessions; overlapping", "recheck 0 sessions: no session has this authid; misspelled",
		"recheck 1 session; later", "at least 0 sessions; lost")
}

func TestErrorsOfTheCodecQuoteNoPayload(t *testing.T) {
	_, unrepresentable := new(codec.Transcoder).TranscodePayload(nil, wamp.MsgPack, wamp.JSON,
		codec.Payload{N: 1, Raw: []byte("\x91\x81\xa8]private\xc1")})
	malformed := new(codec.Parser).Parse(wamp.JSON, []byte(`[16,1,{},"a",[{"private":?}]]`), new(codec.Message))
	x := newRedactor()
	for _, err := range []error{unrepresentable, malformed} {
		for _, showsPayloads := range []bool{false, true} {
			text := x.textOf(&Record{Kind: Refused, Error: wamp.ErrInvalidArgument, Text: err.Error()}, showsPayloads)
			if strings.Contains(text, "private") != showsPayloads {
				t.Errorf("with payloads %v: %s", showsPayloads, text)
			}
		}
	}
}

func FuzzReport(f *testing.F) {
	v := newView()
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{"text"}, nil)
	for k := range numKinds {
		v.a[k%2].Add(&Record{
			Kind:    k,
			URI:     "a.b",
			Fanout:  Fanout{Workers: 3, NodeSlots: []byte{1}},
			Payload: PayloadOf(wamp.MsgPack, p),
		})
	}
	f.Add(reportOf(v.now, &v.a))
	f.Fuzz(func(t *testing.T, report []byte) {
		m := NewMerger()
		m.OnResponse(0, Response{Node: "a", Report: report})
		m.OnResponse(0, Response{Node: "b", Report: report})
		m.OnPoll(0)
		if len(m.TakeLines(int64(time.Minute))) < 2 || len(m.queue)+len(m.tallies) > 0 {
			t.Error("the merger withholds lines")
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add((&Request{Viewer: 1 << 60, Nodes: 3, Filter: Filter{"realm", "user", "a.", true}}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, err := ParseRequest(b); err == nil {
			if again, err := ParseRequest(q.Encode()); err != nil || again != q {
				t.Errorf("%+v became %+v, %v", q, again, err)
			}
			new(Taps).Poll(0, q, 1)
		}
	})
}
