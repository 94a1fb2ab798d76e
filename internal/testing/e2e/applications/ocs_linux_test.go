package applications

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// These values are also in siteFile.
const (
	siteFile       = "testdata/ocs-site.yaml"
	databaseAddr   = "127.0.0.1:8086"
	sampleInterval = 250 * time.Millisecond
)

// agentNames lists the agents in the order of their first nodes. The recorder subscribes to the
// feeds of the sensors, and writes their samples to InfluxDB.
var (
	sensorNames = []string{"sensor1", "sensor2"}
	agentNames  = append([]string{"recorder"}, sensorNames...)
)

func TestOCSRecordsEverySample(t *testing.T) {
	testFaults(t, func(d *deployment, via route) workload { return startOCS(d, via) })
}

func TestOCSAgentsReturnWithoutSidecars(t *testing.T) {
	o := startOCS(newDeployment(t), throughNginx)

	o.restartEachNode()

	o.awaitNewSamples()
	o.expectAgentsRespond()
	for i, agent := range o.agents {
		if n := sessionsOf(agent); n < 2 {
			t.Errorf("%s has had %d sessions, want a new one after the restart of its node", agentNames[i], n)
		}
	}
}

// The task outlasts the default timeouts of both the HTTP bridge and nginx.
func TestOCSWaitsForALongTask(t *testing.T) {
	o := startOCS(newDeployment(t), throughNginx)

	err := child.Run(o.command(o.program("python"), "testdata/wait_for_task.py", siteFile, sensorNames[0], "65"))

	if err != nil {
		t.Error(err)
	}
}

// observatory has three of the agents that come with ocs. Its clients use HTTP through nginx.
type observatory struct {
	*deployment
	agents   []e2e.Process
	database *sampleDatabase
}

func startOCS(d *deployment, via route) *observatory {
	template, err := e2e.Execute("", d.program("python"), "-c",
		`from importlib.resources import files; print((files("ocs") / "support/crossbar_config.json").read_text())`)
	if err != nil {
		d.T.Fatal(err)
	}
	config := strings.NewReplacer("{realm}",
		"site", "{address_root}", "observatory", "{port}", crossbarPort).Replace(template)

	// The import is partial, because Crossbar gives /call a role of its own. The clients send no
	// login, so they get the anonymous role.
	d.startNodes(testutil.TempFile(d.T, "config.json", config), exitPartialImport)
	d.startNginx()

	o := &observatory{deployment: d, database: startSampleDatabase(d)}
	for i, name := range agentNames {
		cmd := d.command(d.program("ocs-agent-cli"),
			"--site-file", siteFile, "--instance-id", name, "--site-hub", via(d, d.Nodes[i]))
		o.agents = append(o.agents, e2e.StartProcess(d.T, name, cmd, os.Kill))
	}

	o.awaitNewSamples()
	return o
}

func sessionsOf(agent e2e.Process) int { return strings.Count(agent.Log.String(), "session joined") }

func (o *observatory) awaitNewSamples() {
	now := time.Now()
	o.awaitStart("each sensor has a new sample in the database", o.agents, func() bool {
		return !slices.ContainsFunc(sensorNames, func(sensor string) bool {
			return !slices.ContainsFunc(o.database.samples(sensor), now.Before)
		})
	})
}

func (o *observatory) finish() (produced, lost int) {
	end := time.Now()
	lost = o.awaitDelivery(func() (missing int) {
		produced = 0
		for _, sensor := range sensorNames {
			for _, copies := range countSamples(o.database.samples(sensor), end) {
				produced++
				if copies == 0 {
					missing++
				}
			}
		}
		return missing
	})
	return produced, lost
}

// countSamples returns how often each sample was recorded, from the first recorded one until end.
// A sensor's timestamps are evenly spaced, so they serve as sequence numbers.
func countSamples(recorded []time.Time, end time.Time) []int {
	first := recorded[0]
	counts := make([]int, end.Sub(first)/sampleInterval)
	for _, at := range recorded {
		i := int(at.Sub(first).Round(sampleInterval) / sampleInterval)
		if i >= 0 && i < len(counts) {
			counts[i]++
		}
	}
	return counts
}

func (o *observatory) expectHealthy() {
	for _, sensor := range sensorNames {
		samples := o.database.samples(sensor)
		for i := 1; i < len(samples); i++ {
			if !samples[i].After(samples[i-1]) {
				o.T.Errorf("%s: the sample of %v was recorded after that of %v", sensor, samples[i], samples[i-1])
			}
		}
	}

	for i, agent := range o.agents {
		if n := sessionsOf(agent); n != 1 {
			o.T.Errorf("%s has had %d sessions, want 1", agentNames[i], n)
		}
	}
	o.expectAgentsRespond()
}

// expectAgentsRespond sends each agent the first request of an ocs client.
func (o *observatory) expectAgentsRespond() {
	for _, name := range agentNames {
		request := fmt.Sprintf(`{"procedure": "observatory.%s", "args": ["get_api"]}`, name)
		e2e.Eventually(o.T, name+" responds to a call", func() bool {
			response, err := o.web.Post("http://127.0.0.1:"+crossbarPort+"/call", "", strings.NewReader(request))
			if err != nil {
				return false
			}
			defer response.Body.Close()

			var result struct {
				Args []struct {
					AgentClass string `json:"agent_class"`
				}
			}
			err = json.NewDecoder(response.Body).Decode(&result)
			return err == nil && len(result.Args) == 1 && result.Args[0].AgentClass != ""
		})
	}
}

// sampleDatabase stands in for InfluxDB, and keeps the timestamps that the recorder writes.
type sampleDatabase struct {
	mu       sync.Mutex
	bySensor map[string][]time.Time // in the order of arrival
}

// sampleLine matches the sensor and the timestamp in InfluxDB's line protocol.
var sampleLine = regexp.MustCompile(`(?m)instance_id=(\w+).* (\d+)$`)

func startSampleDatabase(d *deployment) *sampleDatabase {
	db := &sampleDatabase{bySensor: map[string][]time.Time{}}
	routes := http.NewServeMux()
	routes.HandleFunc("/write", db.write)
	routes.HandleFunc("/query", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"results": [{}]}`) })

	server := &httptest.Server{Config: &http.Server{Handler: routes}}
	d.network.AtBridge(func() (err error) {
		server.Listener, err = net.Listen("tcp", databaseAddr)
		return err
	})
	server.Start()
	d.T.Cleanup(server.Close)
	return db
}

func (db *sampleDatabase) write(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	db.mu.Lock()
	defer db.mu.Unlock()
	for _, match := range sampleLine.FindAllStringSubmatch(string(body), -1) {
		sensor := match[1]
		nanoseconds, _ := strconv.ParseInt(match[2], 10, 64) // the pattern admits only digits
		db.bySensor[sensor] = append(db.bySensor[sensor], time.Unix(0, nanoseconds))
	}
	w.WriteHeader(http.StatusNoContent)
}

func (db *sampleDatabase) samples(sensor string) []time.Time {
	db.mu.Lock()
	defer db.mu.Unlock()
	return slices.Clone(db.bySensor[sensor])
}
