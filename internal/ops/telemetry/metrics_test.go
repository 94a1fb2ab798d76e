package telemetry

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/golden"
)

// distinctSample has a different number in every field, which reveals a metric that reads a wrong
// one.
func distinctSample(t *testing.T) *Sample {
	t.Helper()
	realms, err := route.NewRealms(route.RealmConfig{Name: "shop"}, route.RealmConfig{Name: "chat"})
	if err != nil {
		t.Fatal(err)
	}

	s := &Sample{Postgres: new(alarm.Postgres)}
	fill(reflect.ValueOf(s), "")

	s.Realms = realms.All()
	s.Cluster.Peers[0].State = gossip.Reachable
	s.Cluster.Peers[1].State = gossip.Hidden
	return s
}

// fill sets each number to a hash of its path, so that a new field changes no other number.
func fill(v reflect.Value, path string) {
	n := 1000 + int64(crc32.ChecksumIEEE([]byte(path))%100_000_000)
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		fill(v.Elem(), path)
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1_700_000_000+n, 0)))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(n * int64(time.Second))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(n)
	case v.CanUint():
		v.SetUint(uint64(n))
	case v.CanFloat():
		v.SetFloat(float64(n))
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint(path[strings.LastIndexByte(path, '.')+1:], n%1000))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), fmt.Sprint(path, i))
		}
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.Anonymous {
				fill(value, path)
			} else {
				fill(value, path+"."+strings.ToLower(field.Name))
			}
		}
	}
}

func idleSample() *Sample { return &Sample{Workers: make([]WorkerSample, 1)} }

func TestMetricsMatchGoldenFiles(t *testing.T) {
	golden.ExpectFileContent(t, "testdata/metrics.txt", string(distinctSample(t).Metrics()))
	golden.ExpectFileContent(t, "testdata/metrics-idle.txt", string(idleSample().Metrics()))
}

// Every metric has a valid name, a description and values.
func TestEveryMetric(t *testing.T) {
	text := string(distinctSample(t).Metrics())
	name := regexp.MustCompile(`^(kleeblatt|process|go)(_[a-z]+)+$`)
	seen := map[string]bool{}
	described := func(metric, help string) {
		if !name.MatchString(metric) || seen[metric] {
			t.Errorf("%s: not a name, or twice", metric)
		}
		seen[metric] = true
		if len(help) < 10 || !strings.HasSuffix(help, ".") || strings.ContainsAny(help, "\n\\") {
			t.Errorf("%s: help %q", metric, help)
		}
	}
	for _, m := range countersAndGauges {
		described(m.name, m.help)
		if strings.HasSuffix(m.name, "_total") != (m.kind == metricTypeCounter) {
			t.Errorf("%s: counters end in _total and nothing else does", m.name)
		}
		if !strings.Contains(text, "\n"+m.name+"{") && !strings.Contains(text, "\n"+m.name+" ") {
			t.Errorf("%s: no value", m.name)
		}
	}
	for _, h := range histograms {
		described(h.name, h.help)
		if !strings.Contains(text, "\n"+h.name+"_count ") {
			t.Errorf("%s: no value", h.name)
		}
	}
}

func TestLabelsAreEscaped(t *testing.T) {
	const want = `m{reason="a\"b\\c\nd"} 1` + "\n"
	if got := string(appendSample(nil, "m", 1, "reason", "a\"b\\c\nd")); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The buckets of a histogram are cumulative: each counts all durations up to its bound.
func TestHistogram(t *testing.T) {
	h := histogram{
		bounds:  []time.Duration{250 * time.Microsecond, time.Second},
		counts:  []uint64{2, 1, 4},
		seconds: 7.25,
	}
	const want = `m_bucket{le="0.00025"} 2
m_bucket{le="1"} 3
m_bucket{le="+Inf"} 7
m_sum 7.25
m_count 7
`
	if got := string(appendHistogram(nil, "m", &h)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A metric that the system does not provide is omitted, because 0 open files would be wrong.
func TestUnknownProcessMetricsAreOmitted(t *testing.T) {
	if text := string(idleSample().Metrics()); strings.Contains(text, "\nprocess_") ||
		strings.Contains(text, "_seconds -") {
		t.Errorf("an empty sample should give no process metrics or negative durations, but gave\n%s", text)
	}
}

func TestMetricValueFormat(t *testing.T) {
	for v, want := range map[float64]string{
		0:       "0",
		1:       "1",
		1e15:    "1000000000000000",
		0.00021: "0.00021",
		-1:      "-1",
		1 << 60: "1.152921504606847e+18",
	} {
		if got := string(appendSampleValue(nil, v)); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}

func TestEveryLimitHasItsOwnLabel(t *testing.T) {
	seen := map[string]bool{}
	emitLimitsReached(idleSample(), func(label string, _ float64) {
		if label == "" {
			t.Errorf("limit %d has no name: add one in internal/route/limit.go", len(seen))
		}
		if seen[label] {
			t.Errorf("two limits have the name %q", label)
		}
		seen[label] = true
	})
}
