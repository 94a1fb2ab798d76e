package traffic

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

const second = int64(time.Second)

var (
	shop       = Realm{0, "shop"}
	everything = &Query{Limit: MaxRowsPerRanking}
)

func call(m *Meter, uri string, took time.Duration, err string) {
	ref := m.FindProcedure(shop, wamp.UnsafeBytes(uri))
	callHandle := ref.BeginCall()
	if err != "" {
		m.FailCall(callHandle, shop, &CallFailure{URI: err, Caller: 1})
	}
	m.EndCall(callHandle, int64(took))
}

func procedureIn(t *testing.T, r *Report, uri string) ProcedureRow {
	t.Helper()
	i := slices.IndexFunc(r.Procedures, func(p ProcedureRow) bool { return p.URI == uri })
	if i < 0 {
		t.Fatalf("%s is not among %d procedures", uri, len(r.Procedures))
	}
	return r.Procedures[i]
}

func near(got, want, tolerance float64) bool { return math.Abs(got-want) <= want*tolerance+1e-9 }

func TestRareProceduresAreExactBesideBusyOnes(t *testing.T) {
	m := NewMeter(Config{})
	for s := range 12 {
		m.StartPeriodIfDue(int64(s) * second)
		for i := range 5000 {
			call(&m, "busy."+strconv.Itoa(i%100), time.Millisecond, "")
		}
		call(&m, "slow", 800*time.Millisecond, "")
		call(&m, "failing", time.Millisecond, map[int]string{0: "app.error", 6: wamp.ErrTimeout}[s])
	}
	r := m.Report(everything, 12*second)
	r.Trim(3)
	if p := procedureIn(t, &r, "failing"); !near(p.Calls, 1, 0) || !near(p.Errors, 2./12, 0) ||
		!near(p.Timeouts, 1./12, 0) || len(p.ByError) != 2 || p.Estimated {
		t.Errorf("the rare procedure's row is %+v, want exact rates for 12 calls with 2 errors, one a timeout", p)
	}
	if p := procedureIn(t, &r, "slow"); !near(p.Latency.Quantile(0.5).Seconds(), 0.8, 0.25) || p.InFlight != 0 {
		t.Errorf("p50 is %v in %+v", p.Latency.Quantile(0.5), p)
	}
	if !r.MoreProcedures || len(r.Procedures) > 3*len(procedureRankings) {
		t.Errorf("%d procedures remain, more: %v", len(r.Procedures), r.MoreProcedures)
	}
}

func TestFailingProcedureOutlastsDistinctURIs(t *testing.T) {
	m := NewMeter(Config{})
	for i := range 50_000 {
		call(&m, "user."+strconv.Itoa(i), 0, wamp.ErrNoSuchProcedure)
		if i%5000 == 0 {
			call(&m, "failing", 0, "app.error")
		}
	}
	r := m.Report(everything, second)
	if p := procedureIn(t, &r, "failing"); p.Failed != 10 || r.Totals.Calls != 50_010 ||
		len(r.Procedures) > MaxTrackedProcedures || !r.MoreProcedures {
		t.Errorf("%+v, totals %+v, %d rows", p, r.Totals, len(r.Procedures))
	}
}

func TestAMillionTopicsDoNotGrowMemory(t *testing.T) {
	m := NewMeter(Config{MetricURIPrefixes: []string{"selected."}})
	name := make([]byte, 0, 64)
	n := int64(0)
	event := TopicCounts{1, 2, 10}
	flood := func() {
		for range 250_000 {
			m.CountEvent(shop, strconv.AppendInt(append(name, "user."...), n, 10), event)
			n++
			if n%20 == 0 {
				m.CountEvent(shop, append(name, "hot"...), event)
			}
			if n%10_000 == 0 {
				m.CountEvent(shop, append(name, "selected.rare"...), event)
			}
		}
	}
	// The runtime occasionally allocates for itself during a run, so the lower of two measurements
	// counts.
	if allocations := min(testing.AllocsPerRun(1, flood), testing.AllocsPerRun(1, flood)); allocations > 0 {
		t.Errorf("250,000 new topics made %v allocations", allocations)
	}
	r := m.Report(everything, second)
	r.Trim(1)
	if r.Topics[0].URI != "hot" || !r.Topics[0].Estimated || !near(r.Topics[0].Publications, 50_000, 0.1) {
		t.Errorf("the busiest topic is %+v", r.Topics[0])
	}
	if r.Totals.Publications != 1_050_100 || r.Totals.Deliveries != 2_100_200 {
		t.Errorf("the totals are not exact: %+v", r.Totals)
	}
	if _, topics := m.Series(); len(topics) != 1 || topics[0].TopicCounts != (TopicCounts{100, 200, 1000}) {
		t.Errorf("the selected topic is not exact: %+v", topics)
	}
}

func TestSeriesAreBoundedAndLoseNoCall(t *testing.T) {
	const calls = 20 * MaxTrackedProcedures
	m := NewMeter(Config{MetricURIPrefixes: []string{"a."}})
	ref := m.FindProcedure(shop, []byte("a.first"))
	outlasting := ref.BeginCall()
	for i := range calls {
		call(&m, "a."+strconv.Itoa(i), 0, "")
		call(&m, "b."+strconv.Itoa(i), 0, "")
	}
	m.FailCall(outlasting, shop, &CallFailure{URI: "app.error"})
	m.EndCall(outlasting, 3*second)
	series, _ := m.Series()
	if first := series[0]; ref.IsValid() || first.Calls != 1 || first.Errors != 1 || first.Seconds != 3 {
		t.Errorf("a call that outlasts its entry gives %+v", first)
	}
	if last := series[len(series)-1]; len(series) != MaxMetricSeries+1 || last.Key != OverflowSeriesKey ||
		last.Calls != calls-(MaxMetricSeries-1) {
		t.Errorf("%d series, the last is %+v", len(series), last)
	}
}

func TestLongURIsAreTruncatedAndMarked(t *testing.T) {
	m := NewMeter(Config{})
	long := "a" + strings.Repeat("é", 10_000)
	call(&m, long, 0, long)
	p := m.Report(everything, second).Procedures[0]
	for _, uri := range []string{p.URI, p.ByError[0].URI} {
		if len(uri) > 260 || !utf8.ValidString(uri) || !strings.HasSuffix(uri, "é…") {
			t.Errorf("the long URI is reported as %q, want at most 260 bytes of valid UTF-8 with an ellipsis", uri)
		}
	}
}

func TestQuantilesAreWithinAQuarter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		times := rapid.SliceOfN(rapid.Int64Range(100e3, 200e9), 1, 50).Draw(t, "times")
		meters := [2]Meter{NewMeter(Config{}), NewMeter(Config{})}
		for i, durationNanos := range times {
			call(&meters[i%2], "p", time.Duration(durationNanos), "")
		}
		sum := Merge([]Report{meters[0].Report(everything, second), meters[1].Report(everything, second)})
		slices.Sort(times)
		for _, q := range []float64{0.5, 0.99} {
			want := times[int(math.Ceil(q*float64(len(times))))-1]
			if got := sum.Procedures[0].Latency.Quantile(q); !near(float64(got+latencyOffsetNanos),
				float64(want+latencyOffsetNanos), 0.2501) {
				t.Fatalf("quantile %v is %v, want %v", q, got, time.Duration(want))
			}
		}
	})
}

func TestIdleEntriesExpire(t *testing.T) {
	m := NewMeter(Config{})
	call(&m, "p", 0, "app.error")
	waiting := m.FindProcedure(shop, []byte("waiting"))
	waiting.BeginCall()
	m.CountEvent(shop, []byte("t"), TopicCounts{1, 1, 1})
	for slot := range uint32(4 * spareSessionCapacity) {
		m.CountReceived(slot, 10, true)
	}
	for s := range int64(21) {
		m.StartPeriodIfDue(s * second)
	}
	r := m.Report(everything, 21*second)
	if r.Totals != (Totals{}) || len(r.Topics)+len(r.Realms) > 0 || len(r.Procedures) != 1 ||
		r.Procedures[0].InFlight != 1 {
		t.Errorf("after 21 idle seconds, the report is %+v, want only the procedure with a call in flight", r)
	}
	if n := cap(m.sessions.activeSessions); n > 0 {
		t.Errorf("idle sessions keep %d counters", n)
	}
}

func TestIdleRealmIsForgottenUnlessACallIsInFlight(t *testing.T) {
	m := NewMeter(Config{})
	idle := Realm{Name: "idle", Index: shop.Index + 1}
	m.CountEvent(idle, []byte("t"), TopicCounts{1, 1, 1})
	waiting := m.FindProcedure(shop, []byte("waiting"))
	waiting.BeginCall()

	for s := range int64(21) {
		m.StartPeriodIfDue(s * second)
	}
	waiting.BeginCall()

	if m.countsByRealm[idle.Index] != nil {
		t.Error("the idle realm still has counters")
	}
	if r := m.Report(everything, 21*second); len(r.Realms) != 1 || r.Realms[0].Calls == 0 {
		t.Errorf("got the realms %+v, want one with the new call", r.Realms)
	}
}

// The model counts each session's messages by second, while sessions come, go and fall idle.
func TestSessionRatesMatchAModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := NewMeter(Config{})
		now := int64(0)
		var in, out [4][]int64
		for _, x := range rapid.SliceOfN(rapid.IntRange(0, 23), 20, 100).Draw(t, "steps") {
			switch slot := uint32(x % 4); x / 4 {
			case 0, 1:
				in[slot] = append(in[slot], now)
				if m.IsLastSender(slot) {
					m.CountFromLastSender(100)
				} else {
					m.CountReceived(slot, 100, true)
				}
			case 2, 3:
				out[slot] = append(out[slot], now)
				if m.IsLastReceiver(slot) {
					m.CountToLastReceiver(10)
				} else {
					m.CountSent(slot, 10, true)
				}
			case 4:
				now += int64(MeasurementPeriod)
				m.StartPeriodIfDue(now)
			default:
				m.ForgetSession(slot)
				in[slot] = nil
				out[slot] = nil
			}
		}
		epoch := 2 * int64(MeasurementPeriod)
		start := max(now/epoch-1, 0) * epoch
		rate := func(times []int64) float64 {
			return float64(len(slices.DeleteFunc(times, func(at int64) bool {
				return at < start
			}))) / secondsSince(start, now)
		}
		for slot := range in {
			var row SessionRow
			m.SessionRates(&row, uint32(slot), false, 0, now)
			if in, out := rate(in[slot]), rate(out[slot]); !near(row.MessagesIn, in, 0) ||
				!near(row.BytesIn, 100*in, 0) || !near(row.BytesOut, 10*out, 0) {
				t.Fatalf("session %d has %+v, want %v in and %v out", slot, row, in, out)
			}
		}
	})
}

// The cycle of receivers has the length of the mean stride.
func TestSampledEventsAreUnbiased(t *testing.T) {
	const each = 10_000
	m := NewMeter(Config{RandomSeed: 1})
	for i := range each * maxSampleInterval {
		if !m.SkipsEvent() {
			m.CountSentEvents(uint32(i%maxSampleInterval), m.SampleEvent(1), 10)
		}
	}
	for slot := range uint32(maxSampleInterval) {
		var row SessionRow
		m.SessionRates(&row, slot, true, 0, second)
		if !near(row.MessagesOut, each, 0.3) || !row.Estimated {
			t.Errorf("session %d has %+v, want about %d events", slot, row, each)
		}
	}
}

func TestRowThatAReportMayLackIsAnEstimate(t *testing.T) {
	both := TopicRow{Key: Key{URI: "both"}, Publications: 1}
	one := TopicRow{Key: Key{URI: "one"}, Publications: 1}
	for _, more := range []bool{false, true} {
		sum := Merge([]Report{{Topics: []TopicRow{both, one}}, {Topics: []TopicRow{both}, MoreTopics: more}})
		if x := sum.Topics; x[0].Publications != 2 || x[0].Estimated || x[1].Estimated != more {
			t.Errorf("more: %v: %+v", more, x)
		}
	}
}

func TestWorstOutcomesAddsUpTheWorkers(t *testing.T) {
	for _, c := range []struct {
		name     string
		outcomes []CallOutcomes
		want     CallOutcomes
	}{
		{"errors that meet on one worker", []CallOutcomes{{1, 10, 4}, {1, 90, 0}}, CallOutcomes{}},
		{"too few errors", []CallOutcomes{{1, 2, 2}, {0, 2, 2}}, CallOutcomes{}},
		{
			"beside a busy procedure", []CallOutcomes{{1, 12, 2}, {3, 9000, 5}, {1, 12, 2}, {0, 9024, 9}},
			CallOutcomes{1, 24, 4},
		},
		{"distinct URIs", []CallOutcomes{{1, 1, 1}, {3, 1, 1}, {0, 50, 40}}, CallOutcomes{0, 50, 40}},
	} {
		if got := WorstOutcomes(c.outcomes); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// Any report that is accepted from a peer can be merged, ranked and encoded.
func FuzzParseReport(f *testing.F) {
	m := NewMeter(Config{})
	call(&m, "p", time.Second, "app.error")
	m.CountEvent(shop, []byte("t"), TopicCounts{1, 1, 1})
	m.RecordClosedSession(SessionRow{ID: 1, Slow: true}, 0)
	valid, _ := json.Marshal(m.Report(everything, second))
	if _, err := ParseReport(valid); err != nil {
		f.Fatal(err)
	}
	f.Add(valid)
	f.Add(
		[]byte(
			`{"procedures":[{"by_callee":[{"id":1,"timed":2,"seconds":1e300}],"latest_error":{"age":1,"text":"x"}}]}`,
		),
	)
	f.Add([]byte(`{"totals":{"calls":1e308},"limit":-1}`))
	f.Add([]byte(`{"procedures":[{"latency":{"counts":[1]}},{"latency":{"first":1000000000000,"counts":[1]}}]}`))
	f.Add([]byte(`{"procedures":[{"latency":{"first":-1,"counts":[1]}}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, _ := ParseQuery(b); q.Limit < 0 || q.Limit > MaxRowsPerRanking {
			t.Errorf("limit %d", q.Limit)
		}
		r, err := ParseReport(b)
		if err != nil {
			return
		}
		sum := Merge([]Report{r, r})
		for _, p := range sum.Procedures {
			if len(p.Latency.Counts) > numLatencyBuckets || p.Latency.Quantile(0.99) < 0 {
				t.Errorf("merging gave the row %+v, want at most %d latency buckets and no negative p99",
					p, numLatencyBuckets)
			}
		}
		sum.Trim(1)
		if _, err := json.Marshal(sum); err != nil {
			t.Error(err)
		}
	})
}

// A worker trims after each batch of sessions.
func TestTrimmingInBatchesKeepsTheTopOfEachRanking(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(1, 5).Draw(t, "limit")
		values := rapid.SliceOfN(rapid.IntRange(0, 999), 10, 60).Draw(t, "values")
		var r Report
		var all []SessionRow
		for i, x := range values {
			all = append(all, SessionRow{
				MessagesIn:  float64(x % 10),
				MessagesOut: float64(x / 100),
				Denials:     uint64(x / 10 % 10),
				Slow:        x%97 == 0,
			})
			r.Sessions = append(r.Sessions, all[i])
			if i%7 == 0 {
				r.Trim(limit)
			}
		}
		r.Trim(limit)
		for n, value := range sessionRankings {
			highest := func(rows []SessionRow) (values []float64) {
				for i := range rows {
					values = append(values, value(&rows[i]))
				}
				slices.Sort(values)
				return values[len(values)-limit:]
			}
			if got, want := highest(r.Sessions), highest(all); !slices.Equal(got, want) {
				t.Fatalf("ranking %d has %v, want %v", n, got, want)
			}
		}
	})
}

func BenchmarkDistinctTopics(b *testing.B) {
	m := NewMeter(Config{})
	name := []byte("com.example.user.00000000")
	for i := uint64(0); b.Loop(); i++ {
		binary.LittleEndian.PutUint64(name[len(name)-8:], i)
		m.CountEvent(shop, name, TopicCounts{1, 1, 128})
	}
}
