//go:build unix

package phones

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

const (
	secret = "a secret of at least thirty-two bytes"
	config = `
bridge: realm1
anonymous: backend
resume_grace: 60s
jwt: {secret: ` + secret + `, issuer: app, audience: kleeblatt, role: user, leeway: 1s}
history: ["realm1,app.room.,match=prefix,per_topic=1000"]
roles:
  backend:
    - {uri: "", match: prefix, allow: [call, register, publish, subscribe]}
    - {uri: kleeblatt.user.recheck, allow: call}
    - {uri: kleeblatt.user.revoke, allow: call}
  user:
    rules: [{uri: app., match: prefix, allow: [publish, subscribe]}]
    authorizer: {procedure: app.authorize, timeout: 10s}
`
	room = "app.room.red"
)

// startCluster starts nodes with config and further lines of YAML.
func startCluster(t *testing.T, nodes int, more string) *e2e.Cluster {
	return e2e.StartCluster(t, nodes, "--config", testutil.TempFile(t, "node.yaml", config+more))
}

func connectBackend(t *testing.T, n *e2e.Node) *client.Client {
	return e2e.Connect(t, client.Config{}, n.WS())
}

func tokenOf(user string, lifetime time.Duration) string {
	now := time.Now()
	token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss":   "app",
		"aud":   "kleeblatt",
		"sub":   user,
		"rooms": []string{"red"},
		"iat":   now.Unix(),
		"exp":   now.Add(lifetime).Unix(),
	}).SignedString([]byte(secret))
	return token
}

// event is a server-sent event. It has the fields of all types.
type event struct {
	kind, data string
	lastID     string // what the client would send after this event

	Topic, Reason string
	Complete      bool
	Cleared       bool
	Args          []int
	Events        []event
	Left          []string
}

func (e event) String() string { return fmt.Sprintf("%s %.300s", e.kind, e.data) }

func (e event) isLoss() bool { return (e.kind == "gap" || e.kind == "history") && !e.Complete }

// readEvent reads the next event as the HTML standard specifies.
func readEvent(in *bufio.Reader, lastID string) (event, error) {
	e := event{kind: "message", lastID: lastID}
	for {
		line, err := in.ReadString('\n')
		switch name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); {
		case err != nil:
			return e, err
		case line == "\n" && e.data != "":
			return e, json.Unmarshal([]byte(e.data), &e)
		case name == "event":
			e.kind = value
		case name == "data":
			e.data = value
		case name == "id":
			e.lastID = value
		}
	}
}

// app is what an application remembers across its responses.
type app struct {
	t           *testing.T
	web         *http.Client
	user, query string
	accept      string
	lastID      string
	events      []event
	response    *http.Response
	in          *bufio.Reader
}

func newApp(t *testing.T, user, query string) *app {
	return &app{t: t, web: http.DefaultClient, user: user, query: query}
}

func (a *app) request(ctx context.Context, address string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/subscribe?"+a.query, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+tokenOf(a.user, 10*time.Minute))
	r.Header.Set("Last-Event-ID", a.lastID)
	r.Header.Set("Accept", a.accept)
	return a.web.Do(r)
}

// expectStatus replaces the current response with a new one.
func (a *app) expectStatus(address string, want int) {
	a.t.Helper()
	a.disconnect()
	ctx, cancel := context.WithTimeout(a.t.Context(), 3*e2e.Patience)
	a.t.Cleanup(cancel)
	response, err := a.request(ctx, address)
	if err != nil {
		a.t.Fatal(err)
	}
	a.response, a.in = response, bufio.NewReader(response.Body)
	if response.StatusCode != want {
		line, _ := a.in.ReadString('\n')
		a.t.Fatalf("%.100s: %s, want %d: %s", a.query, response.Status, want, line)
	}
}

func (a *app) connect(address string) *app {
	a.t.Helper()
	a.expectStatus(address, http.StatusOK)
	return a
}

func (a *app) disconnect() {
	if a.response != nil {
		a.response.Body.Close()
	}
}

func (a *app) record(e event) {
	a.events = append(a.events, e)
	a.lastID = e.lastID
}

func (a *app) next() event {
	a.t.Helper()
	e, err := readEvent(a.in, a.lastID)
	if err != nil {
		a.t.Fatalf("%v; the last events were %v", err, a.events[max(len(a.events)-5, 0):])
	}
	a.record(e)
	return e
}

// await reads up to an event of a type whose data contains a text.
func (a *app) await(kind, text string) *app {
	a.t.Helper()
	for {
		if e := a.next(); e.kind == kind && strings.Contains(e.data, text) {
			return a
		}
	}
}

func (a *app) awaitValue(n int) *app {
	a.t.Helper()
	return a.await("message", fmt.Sprintf(`"args":[%d]`, n))
}

// asAfter returns the application as it was after its first n events.
func (a *app) asAfter(n int) *app {
	earlier := newApp(a.t, a.user, a.query)
	for _, e := range a.events[:n] {
		earlier.record(e)
	}
	return earlier
}

// shown returns the values of the topics with a prefix, in an application that follows the guide.
func shown(events []event, prefix string) (values []int) {
	for _, e := range events {
		switch {
		case !strings.HasPrefix(e.Topic, prefix):
		case e.kind == "message":
			values = append(values, e.Args[0])
		case e.kind == "history":
			if e.Complete {
				values = nil
			}
			earlier := values
			for _, past := range e.Events {
				if !slices.Contains(earlier, past.Args[0]) {
					values = append(values, past.Args[0])
				}
			}
		}
	}
	return values
}

// expectExactly checks the values that the application shows, and that it was told of no loss.
func (a *app) expectExactly(prefix string, want ...int) {
	a.t.Helper()
	if got := shown(a.events, prefix); !slices.Equal(got, want) {
		a.t.Errorf("%s shows %v, want %v", prefix, got, want)
	}
	if i := slices.IndexFunc(a.events, event.isLoss); i >= 0 {
		a.t.Errorf("got %s %s", a.events[i].kind, a.events[i].data)
	}
}

func upTo(last int) (values []int) {
	for n := range last {
		values = append(values, n+1)
	}
	return values
}

// sender publishes over HTTP with x_once.
type sender struct{ name, receipt string }

// post makes one attempt to publish the n-th event of the sequence, and returns its receipt.
func (s *sender) post(address, topic string, n, value int) (string, error) {
	options := map[string]any{"x_once": []any{s.name, n}}
	if s.receipt != "" {
		options["x_after"] = s.receipt
	}
	body, _ := json.Marshal(map[string]any{"topic": topic, "args": []int{value}, "options": options})
	response, err := http.Post("http://"+address+"/publish", "application/json", bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, _ = io.ReadAll(response.Body)
	var result struct{ Receipt string }
	if json.Unmarshal(body, &result) != nil || result.Receipt == "" {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return result.Receipt, nil
}

func (s *sender) publish(t *testing.T, address, topic string, n, value int) {
	t.Helper()
	var err error
	s.receipt, err = s.post(address, topic, n, value)
	if err != nil {
		t.Fatal(err)
	}
}
