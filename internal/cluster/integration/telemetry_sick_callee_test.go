package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/transport"
)

// sickService has a caller and a healthy callee on node a, and a callee that may hang on node b.
type sickService struct {
	*simtest.TenantWorld
	caller, healthy, sick *simtest.Tenant
	alarms                [2]alarm.Tracker // by node
	requests, timeouts    int
	// isFlaky makes the sick callee respond to every fifth of its calls, so that it is never
	// skipped.
	isFlaky bool
}

func newSickService(t *testing.T) *sickService {
	w := &simtest.TenantWorld{World: simtest.NewWorld(t, 2)}
	w.Clients = map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{}
	w.Configure = func(c *simnode.Config) {
		c.Realms = []string{"realm1"}
	}
	w.StartCluster(2, "a", "b")
	w.Advance(time.Second)

	s := &sickService{TenantWorld: w}
	s.caller = w.Join(0, "realm1")
	s.healthy = w.Join(0, "realm1")
	s.sick = w.Join(1, "realm1")
	for _, callee := range []*simtest.Tenant{s.healthy, s.sick} {
		callee.Must("[65,", `[64,1,{"invoke":"roundrobin","concurrency":100,"x_late_response":true},"p"]`)
	}
	return s
}

// run makes four calls a second, and cancels those that get no result with these options.
func (s *sickService) run(seconds int, cancelOptions string, responding ...*simtest.Tenant) {
	for range seconds {
		for range 4 {
			s.requests++
			s.caller.Request(`[48,%d,{},"p"]`, s.requests)
			for _, callee := range responding {
				respond(callee, yield)
			}
			if s.isFlaky && s.requests%10 < 2 {
				respond(s.sick, yield)
			} else if s.isFlaky {
				s.sick.Take()
			}

			if s.caller.Take() == "" {
				s.timeouts++
				s.caller.Request(`[49,%d,%s]`, s.requests, cancelOptions)
			}
		}

		s.Advance(time.Second)
		for i := range s.Nodes {
			facts := s.sample(i).Facts()
			facts.Now = time.Unix(1, s.Now)
			s.alarms[i].Update(facts)
		}
	}
}

func (s *sickService) sample(node int) *telemetry.Sample {
	sample := &telemetry.Sample{Name: s.Nodes[node].Name()}
	for _, l := range s.Nodes[node].Loops {
		w := telemetry.WorkerSample{Stats: l.Worker().Stats(), Traffic: l.Worker().SampleTraffic(s.Now)}
		sample.Workers = append(sample.Workers, w)
	}
	return sample
}

func (s *sickService) alarmText(node int, name string) string {
	for _, a := range s.alarms[node].Alarms() {
		if a.Name == name {
			return a.Text
		}
	}
	return ""
}

func (s *sickService) explain() string {
	s.requests++
	return s.caller.Must("[50,", `[48,%d,{},"kleeblatt.cluster.explain",["p"]]`, s.requests)
}

const timedOut = `{"x_timeout":true}`

func TestSkippedCalleeIsReportedUntilItRecovers(t *testing.T) {
	t.Parallel()
	s := newSickService(t)
	s.run(15, timedOut, s.healthy)
	if text := s.alarmText(1, "callee_skipped"); text != "" {
		t.Errorf("an alarm after 15 s: %s", text)
	}

	s.run(15, timedOut, s.healthy)
	v, _ := sampleTraffic(s.World, traffic.Query{Limit: 10})
	id := rowOf(t, v.Sessions, func(s admin.SessionTraffic) bool { return s.Node == "b" }).ID
	if text := s.alarmText(1, "callee_skipped"); !strings.Contains(text, fmt.Sprintf("session %d on node b", id)) {
		t.Errorf("the alarm is %q, want session %d", text, id)
	}
	text := s.sample(1).Metrics()
	abandoned := scrape.Sum(text, "kleeblatt_invocations_abandoned")
	pending := scrape.Sum(text, "kleeblatt_invocations_pending")
	skipped := scrape.Sum(text, "kleeblatt_calls_skipped_total")
	rerouted := scrape.Sum(text, "kleeblatt_calls_rerouted_total")
	if abandoned != s.timeouts || pending != 0 || skipped+s.timeouts != 60 || rerouted != 0 {
		t.Errorf("after %d timeouts: %d abandoned, %d pending, %d skipped, %d rerouted",
			s.timeouts, abandoned, pending, skipped, rerouted)
	}
	want := fmt.Sprintf(`"abandoned":%d,"skipped":true`, s.timeouts)
	if got := s.explain(); !strings.Contains(got, want) {
		t.Errorf("explain returns %s, want %s", got, want)
	}

	s.run(20, timedOut, s.healthy, s.sick)
	if got := s.explain(); strings.Contains(got, "abandoned") || strings.Contains(got, "skipped") {
		t.Errorf("after the recovery, explain returns %s", got)
	}
	if text := s.alarmText(1, "callee_skipped"); text != "" ||
		scrape.Sum(s.sample(1).Metrics(), "kleeblatt_invocations_abandoned") != 0 {
		t.Errorf("the callee has recovered, but is still reported: %q", text)
	}
}

func TestCallersTimeoutsCountAsFailures(t *testing.T) {
	t.Parallel()
	for options, want := range map[string]int{
		timedOut:                           40,
		`{"mode":"skip","x_timeout":true}`: 40,
		`{"mode":"kill","x_timeout":true}`: 40,
		`{}`:                               0,
		`{"x_timeout":"true"}`:             0,
	} {
		s := newSickService(t)
		s.isFlaky = true
		s.run(25, options, s.healthy)

		metrics := s.sample(0).Metrics()
		failed := scrape.Sum(metrics, `kleeblatt_calls_failed_total{reason="timeout"}`)
		errors := scrape.Sum(metrics, `kleeblatt_call_errors_total{source="router"}`)
		if failed != want || errors != want {
			t.Errorf("%s: the metrics have %d timeouts and %d errors, want %d", options, failed, errors, want)
		}
		if text := s.alarmText(0, "calls_failing"); (text != "") != (want > 0) {
			t.Errorf("%s: the alarm is %q", options, text)
		}
		v, _ := sampleTraffic(s.World, traffic.Query{Limit: 10})
		isNamed := len(v.Findings) == 1 && strings.Contains(v.Findings[0].Text, "wamp.error.timeout; callee")
		if isNamed != (want > 0) {
			t.Errorf("%s: the findings are %+v", options, v.Findings)
		}
	}
}
