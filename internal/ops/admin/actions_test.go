package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

const token, readOnlyToken = "correct horse battery staple", "look but do not touch"

// asked is a fake node that records the operators' actions, and refuses them with err.
type asked struct {
	did         []string
	err         error
	sessions    []Session
	needRestart []string
}

func (a *asked) note(format string, args ...any) error {
	a.did = append(a.did, fmt.Sprintf(format, args...))
	return a.err
}

func (a *asked) Reload() (Reloaded, error) {
	return Reloaded{Changed: []string{"roles", "users"}, NeedRestart: a.needRestart}, a.note("reload")
}
func (a *asked) Drain()                                    { a.note("drain") }
func (a *asked) ForgetNode(node string) error              { return a.note("forget %s", node) }
func (a *asked) EndSession(session uint64, r string) error { return a.note("end %d %s", session, r) }
func (a *asked) SearchSessions(q SessionQuery) ([]Session, error) {
	a.note("sessions %s", strings.Join(q.Words, ","))
	return q.Cut(slices.Clone(a.sessions)), a.err
}

// sendRequest sends a request with these headers, "Name: value" each.
func sendRequest(h http.Handler, method, path string, headers ...string) (status int, body string) {
	r := httptest.NewRequest(method, path, nil)
	r.Host = "localhost:9090"
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func port(op Operator, change func(*Config)) http.Handler {
	c := Config{Addr: "127.0.0.1:9090", Source: busy(), Operator: op, LoadTokens: func() ([]Token, error) {
		return []Token{
			{Name: "prometheus", Secret: []byte(readOnlyToken), ReadOnly: true}, {Name: "anna", Secret: []byte(token)},
		}, nil
	}}
	if change != nil {
		change(&c)
	}
	return Handler(c)
}

const right = "Authorization: Bearer " + token

func TestActions(t *testing.T) {
	node := &asked{}
	h := port(node, nil)
	for path, did := range map[string]string{
		"/reload": "reload", "/drain": "drain", "/forget?node=n3": "forget n3",
		"/end?session=7&reason=too+old": "end 7 too old",
	} {
		node.did = nil
		node.err = nil
		if status, body := sendRequest(h, http.MethodPost, path, right); status != 200 ||
			!strings.HasSuffix(body, ".\n") || !slices.Equal(node.did, []string{did}) {
			t.Errorf("%s: %d %q, and the node did %q", path, status, body, node.did)
		}
		node.err = errors.New("no: line 3")
		if path == "/drain" {
			continue
		}
		if status, body := sendRequest(h, http.MethodPost, path, right); status != http.StatusConflict ||
			body != "no: line 3\n" {
			t.Errorf("%s, declined: %d %q", path, status, body)
		}
	}
	node.did = nil
	node.err = nil
	for _, path := range []string{"/forget", "/forget?node=", "/end", "/end?session=joe", "/end?session=-1"} {
		if status, body := sendRequest(h, http.MethodPost, path, right); status != http.StatusConflict || body == "" ||
			len(node.did) > 0 {
			t.Errorf("%s: %d %q, and the node did %q", path, status, body, node.did)
		}
	}
}

// An action needs the token in the header. Requests without it get no information.
func TestToken(t *testing.T) {
	node := &asked{}
	open, closed := port(node, nil), port(node, func(c *Config) { c.LoadTokens = nil })
	tokenReadErr := port(node, func(c *Config) {
		c.LoadTokens = func() ([]Token, error) { return nil, errors.New("gone") }
	})
	for _, path := range []string{"/reload?", "/drain?", "/forget?node=n3", "/end?session=7", "/sessions?q=joe"} {
		method := http.MethodPost
		if strings.HasPrefix(path, "/sessions") {
			method = http.MethodGet
		}
		for _, headers := range [][]string{
			nil, {"Authorization: Bearer"}, {"Authorization: Bearer "}, {"Authorization: Bearer " + token[1:]},
			{"Authorization: Bearer " + token + "x"},
			{"Authorization: " + token}, {"Authorization: Basic " + token}, {"Cookie: token=" + token},
			{"Authorization: Bearer wrong", right},
		} {
			if status, body := sendRequest(open, method, path+"&token="+strings.ReplaceAll(token, " ", "+"),
				headers...); status != http.StatusUnauthorized || body != "Unauthorized\n" {
				t.Errorf("%s with %q: %d %q", path, headers, status, body)
			}
		}
		if status, _ := sendRequest(closed, method, path, right); status != http.StatusNotFound {
			t.Errorf("%s at a port without a token: %d", path, status)
		}
		if status, _ := sendRequest(tokenReadErr, method, path, right); status != http.StatusUnauthorized {
			t.Errorf("%s while the token cannot be read: %d", path, status)
		}
		for _, header := range []string{"Origin: https://evil.example", "Origin: null", "Sec-Fetch-Site: cross-site"} {
			if status, _ := sendRequest(open, http.MethodPost, path, right, header); method == http.MethodPost &&
				status != http.StatusForbidden {
				t.Errorf("POST %s with %q returned status %d, want 403", path, header, status)
			}
		}
	}
	for _, path := range []string{"/reload", "/drain", "/forget?node=n3", "/end?session=7"} {
		if status, _ := sendRequest(open, http.MethodGet, path, right); status != http.StatusMethodNotAllowed {
			t.Errorf("GET %s: %d", path, status)
		}
	}
	if len(node.did) > 0 {
		t.Errorf("the node did %q", node.did)
	}
	if status, _ := sendRequest(open, http.MethodPost, "/reload", right, "Origin: http://localhost:9090"); status !=
		200 {
		t.Errorf("the node's own page: %d", status)
	}
}

// A port that other machines can reach serves only the health check without a token.
func TestGuardedPort(t *testing.T) {
	h := port(&asked{}, func(c *Config) { c.RequireToken = true })
	for path, status := range map[string]int{
		"/livez":   200,
		"/readyz":  200,
		"/metrics": 401,
		"/cluster": 401,
		"/alarms":  401,
		"/nothing": 401,
	} {
		if got, _ := sendRequest(h, http.MethodGet, path); got != status {
			t.Errorf("GET %s without a token returned status %d, want %d", path, got, status)
		}
		if got, _ := sendRequest(h, http.MethodGet, path, right); got == 401 {
			t.Errorf("%s with the token: %d", path, got)
		}
	}
}

// The node is notified of each request without a valid token, and of the reason.
func TestRequestsWithoutTokenAreReported(t *testing.T) {
	var got []string
	note := func(from string, tokenReadErr error) { got = append(got, fmt.Sprint(from, " ", tokenReadErr)) }
	h := port(&asked{}, func(c *Config) { c.OnTokenRefused = note })
	sendRequest(h, http.MethodPost, "/reload", "Authorization: Bearer guess")
	sendRequest(h, http.MethodPost, "/reload")
	sendRequest(h, http.MethodPost, "/reload", right)
	h = port(&asked{}, func(c *Config) {
		c.OnTokenRefused, c.LoadTokens = note, func() ([]Token, error) { return nil, errors.New("gone") }
	})
	sendRequest(h, http.MethodPost, "/reload", right)
	const from = "192.0.2.1:1234 " // httptest's
	if want := []string{from + "<nil>", from + "<nil>", from + "gone", from + "<nil>"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSessions(t *testing.T) {
	began := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	node := &asked{}
	for i := range maxListedSessions + 10 {
		node.sessions = append(node.sessions,
			Session{ID: uint64(i), AuthID: "joe", Since: began.Add(time.Duration(i) * time.Second)})
	}
	node.sessions[3].Queue = 5000
	h := port(node, nil)
	var got Sessions
	ask := func() {
		t.Helper()
		status, body := sendRequest(h, http.MethodGet, "/sessions?q=joe+tcp", right)
		got = Sessions{}
		if err := json.Unmarshal([]byte(body), &got); err != nil || status != 200 {
			t.Fatalf("searching sessions returned %d %q (decoding: %v), want 200 with JSON", status, body, err)
		}
	}
	ask()
	if len(got.Sessions) != maxListedSessions || !got.HasMore || got.MissingNodesError != "" ||
		got.Sessions[0].ID != 3 || got.Sessions[1].ID != maxListedSessions+9 {
		t.Errorf("%d sessions, more: %v, missing: %q, the first are %v",
			len(got.Sessions), got.HasMore, got.MissingNodesError, got.Sessions[:min(2, len(got.Sessions))])
	}
	node.sessions, node.err = nil, errors.New("n3 is not responding")
	ask()
	if got.Sessions == nil || got.HasMore || got.MissingNodesError != "n3 is not responding" {
		t.Errorf("with n3 silent, the search gave %+v, want an empty list and the error about n3", got)
	}
}

func TestSessionQuery(t *testing.T) {
	s := Session{
		ID:        4711,
		AuthID:    "Joe",
		AuthRole:  "backend",
		Realm:     "bank",
		Node:      "n2",
		Address:   "192.0.2.7:5000",
		Transport: "websocket json tls",
	}
	for words, has := range map[string]bool{
		"": true, "joe": true, "JOE bank": true, "4711": true, "n2 tls": true, "192.0.2.": true, "joe n3": false,
		"joebackend": false, "eb": true, "zoe": false,
	} {
		q := SessionQuery{Words: strings.Fields(words)}
		if q.Has(&s) != has {
			t.Errorf("the query %q has match=%v, want %v", words, !has, has)
		}
	}
}

// A read-only token reads everything and changes nothing. The log names the token of each action.
func TestReadOnlyToken(t *testing.T) {
	node := &asked{}
	log := &strings.Builder{}
	h := port(node, func(c *Config) { c.RequireToken, c.Log = true, slog.New(slog.NewTextHandler(log, nil)) })
	const header = "Authorization: Bearer " + readOnlyToken
	for _, path := range []string{"/reload", "/drain", "/forget?node=n3", "/end?session=7"} {
		if status, body := sendRequest(h, http.MethodPost, path, header); status != http.StatusForbidden ||
			!strings.Contains(body, "read-only") || node.did != nil {
			t.Errorf("%s: %d %q, and the node did %q", path, status, body, node.did)
		}
	}
	for _, path := range []string{"/metrics", "/cluster", "/alarms", "/sessions", "/explain?realm=r&uri=com.x"} {
		if status, body := sendRequest(h, http.MethodGet, path, header); status != http.StatusOK {
			t.Errorf("GET %s with a read-only token returned %d %q, want 200", path, status, body)
		}
	}
	sendRequest(h, http.MethodPost, "/drain", right)
	if got := log.String(); !strings.Contains(got, "token=prometheus") || !strings.Contains(got, "token=anna") ||
		strings.Contains(got, token) {
		t.Errorf("the log has:\n%s", got)
	}
}

func TestReloadListsKeysThatNeedRestart(t *testing.T) {
	if _, body := sendRequest(port(&asked{}, nil), http.MethodPost, "/reload", right); strings.Contains(body,
		"restart") {
		t.Errorf("without such keys: %s", body)
	}
	node := &asked{needRestart: []string{"realms", "limits.outbox"}}
	if _, body := sendRequest(port(node, nil), http.MethodPost, "/reload", right); !strings.Contains(body,
		"require a restart: realms, limits.outbox") {
		t.Errorf("the reload responded with %q, want realms and limits.outbox listed as requiring a restart", body)
	}
}
