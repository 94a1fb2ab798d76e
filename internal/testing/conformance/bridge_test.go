package conformance

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// post sends a request to the HTTP bridge of node home, and returns the status and the decoded
// body.
func (p *place) post(home int, path, body string, headers ...string) (int, map[string]any) {
	p.Helper()
	r := p.request(home, http.MethodPost, path, body, headers...)
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, map[string]any{"error": err.Error()} // t.Fatal is not allowed outside the test's goroutine
	}
	return p.answer(a)
}

func (p *place) request(home int, method, path, body string, headers ...string) *http.Request {
	p.Helper()
	u, err := url.Parse(p.nodes[home%len(p.nodes)].URLs()[0])
	if err != nil {
		p.Fatal(err)
	}
	r, err := http.NewRequestWithContext(p.Context(), method, "http://"+u.Host+path, strings.NewReader(body))
	if err != nil {
		p.Fatal(err)
	}
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

func (p *place) answer(a *http.Response) (int, map[string]any) {
	p.Helper()
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		p.Fatal(err)
	}
	if len(b) == 0 {
		return a.StatusCode, nil
	}
	var out map[string]any
	d := json.NewDecoder(strings.NewReader(string(b)))
	d.UseNumber()
	if err := d.Decode(&out); err != nil {
		p.Fatalf("the response %d %q is not a JSON object: %v", a.StatusCode, b, err)
	}
	return a.StatusCode, out
}

func (p *place) ok(status int, out map[string]any) map[string]any {
	p.Helper()
	if status != http.StatusOK {
		p.Fatalf("status %d: %v", status, out)
	}
	return out
}

// failed returns a function that checks a response for the given status and error URI.
func (p *place) failed(wantStatus int, wantURI string) func(status int, out map[string]any) {
	p.Helper()
	return func(status int, out map[string]any) {
		p.Helper()
		_, args := out["args"].([]any)
		_, kwargs := out["kwargs"].(map[string]any)
		if status != wantStatus || out["error"] != wantURI || !args || !kwargs {
			p.Errorf("got %d %v, want %d %s", status, out, wantStatus, wantURI)
		}
	}
}

func TestHTTP_01_Publish(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		topic := p.uri("topic")
		s := a.subscribe(topic, `{}`)
		p.settle()
		out := p.ok(p.post(1,
			"/publish", fmt.Sprintf(`{"topic":%q,"args":["ü",1.5,null],"kwargs":{"k":[true]}}`, topic)))
		m := a.expect(`[36,%d,"*",{},["ü",1.5,null],{"k":[true]}]`, s)
		if id := fmt.Sprint(out["id"]); id != fmt.Sprint(num(m[2])) {
			p.Errorf("the response has publication id %s, but the event has %v", id, m[2])
		}
		p.ok(p.post(1, "/publish?realm="+realm, fmt.Sprintf(`{"topic":%q,"args":[],"kwargs":null,"other":1}`, topic)))
		if m := a.expect(`[36,%d,"*",{}]`, s); len(m) != 4 {
			p.Errorf("a publication without a payload arrived as %s", show(m))
		}
		p.ok(p.post(2, "/publish", fmt.Sprintf(`{"topic":%q,"kwargs":{"a":9007199254740992}}`, topic),
			"Content-Type", "Application/JSON; charset=UTF-8"))
		a.expect(`[36,%d,"*",{},[],{"a":9007199254740992}]`, s)

		// Publish options apply: an empty eligible list excludes every subscriber.
		p.ok(p.post(1, "/publish", fmt.Sprintf(`{"topic":%q,"options":{"eligible":[],"x_own":1}}`, topic)))
		p.ok(p.post(1, "/publish?realm="+otherRealm, fmt.Sprintf(`{"topic":%q}`, topic)))
		a.quiet()
	})
}

func TestHTTP_01_Call(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		procedure := p.uri("proc")
		r := a.register(procedure, `{}`)
		p.settle()
		type answer struct {
			status int
			out    map[string]any
		}
		call := func(more string, yield string) answer {
			got := make(chan answer, 1)
			go func() {
				status, out := p.post(1, "/call", fmt.Sprintf(`{"procedure":%q%s}`, procedure, more))
				got <- answer{status, out}
			}()
			m := a.recv()
			if num(m[0]) != 68 || num(m[2]) != r {
				p.Fatalf("got %s, want an INVOCATION of %d", show(m), r)
			}
			if id := num(m[1]); strings.Contains(more, "args") && fmt.Sprint(m[4:]) != "[[1 2] map[k:1]]" {
				p.Errorf("invocation %d has the payload %v", id, m[4:])
			}
			a.send(yield, num(m[1]))
			return <-got
		}
		x := call(`,"args":[1,2],"kwargs":{"k":1}`, `[70,%d,{},[3],{"l":"x"}]`)
		if got, want := fmt.Sprint(p.ok(x.status, x.out)), "map[args:[3] kwargs:map[l:x]]"; got != want {
			p.Errorf("got %s, want %s", got, want)
		}
		x = call(``, `[70,%d,{}]`)
		if got, want := fmt.Sprint(p.ok(x.status, x.out)), "map[args:[] kwargs:map[]]"; got != want {
			p.Errorf("got %s, want %s", got, want)
		}
		x = call(``, `[8,68,%d,{},"com.app.broken",["why"],{"k":2}]`)
		p.failed(http.StatusInternalServerError, "com.app.broken")(x.status, x.out)
		if got := fmt.Sprint(x.out["args"], x.out["kwargs"]); got != "[why] map[k:2]" {
			p.Errorf("unexpected error payload %s", got)
		}
		x = call(``, `[8,68,%d,{},"wamp.error.invalid_argument"]`)
		p.failed(http.StatusBadRequest, "wamp.error.invalid_argument")(x.status, x.out)

		// The call fails when the callee leaves or does not respond in time.
		x = call(``, `[6,{"message":"%d"},"wamp.close.close_realm"]`)
		p.failed(http.StatusBadGateway, "wamp.error.canceled")(x.status, x.out)
		b := p.join("B")
		slow := p.uri("slow")
		b.register(slow, `{}`)
		p.settle()
		p.failed(http.StatusGatewayTimeout,
			"wamp.error.timeout")(p.post(2, "/call", fmt.Sprintf(`{"procedure":%q,"options":{"timeout":50}}`, slow)))
		p.failed(http.StatusNotFound,
			"wamp.error.no_such_procedure")(p.post(0, "/call", fmt.Sprintf(`{"procedure":%q}`, p.uri("none"))))
		p.ok(p.post(0, "/call", `{"procedure":"wamp.session.count"}`))
	})
}

// The call is canceled when the HTTP client disconnects.
func TestHTTP_01_LEV_01_DisconnectCancelsCall(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		procedure := p.uri("proc")
		r := a.register(procedure, `{}`)
		p.settle()
		c := p.connection(1 % len(p.nodes))
		body := fmt.Sprintf(`{"procedure":%q}`, procedure)
		fmt.Fprintf(c,
			"POST /call HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
			len(body), body)
		m := a.expect(`[68,"*",%d,{}]`, r)
		c.Close()
		a.expect(`[69,%d,{"mode":"killnowait"}]`, num(m[1]))
	})
}

func TestHTTP_01_Authentication(t *testing.T) {
	here(t, func(p *place) {
		in := "?realm=" + ruledRealm
		count := `{"procedure":"wamp.session.count"}`
		basic := func(authID, secret string) (int, map[string]any) {
			r := p.request(0, http.MethodPost, "/call"+in, count)
			r.SetBasicAuth(authID, secret)
			a, err := http.DefaultClient.Do(r)
			if err != nil {
				p.Fatal(err)
			}
			if a.StatusCode == http.StatusUnauthorized &&
				!strings.HasPrefix(a.Header.Get("WWW-Authenticate"), "Basic ") {
				p.Errorf("%s: 401 without WWW-Authenticate", authID)
			}
			return p.answer(a)
		}
		p.ok(basic("joe", "sesame"))
		p.ok(basic("joe", "sesame"))
		// A wrong secret and an unknown user get the same response.
		status, wrong := basic("joe", "wrong")
		p.failed(http.StatusUnauthorized, "wamp.error.authentication_denied")(status, wrong)
		status, unknown := basic("nobody", "sesame")
		p.failed(http.StatusUnauthorized, "wamp.error.authentication_denied")(status, unknown)
		if fmt.Sprint(wrong) != fmt.Sprint(unknown) {
			p.Errorf("the responses differ: %v for a wrong secret, %v for an unknown user", wrong, unknown)
		}
		denied := p.failed(http.StatusUnauthorized, "wamp.error.invalid_argument")
		denied(basic("", "sesame"))
		p.failed(http.StatusUnauthorized,
			"wamp.error.authentication_denied")(p.post(0, "/call"+in, count, "Authorization", "Bearer abc"))
		denied(p.post(0, "/call"+in+"&key=a&signature=b", count))

		// The role's permissions apply.
		r := p.request(0, http.MethodPost, "/publish"+in, fmt.Sprintf(`{"topic":%q}`, p.uri("forbidden")))
		r.SetBasicAuth("joe", "sesame")
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			p.Fatal(err)
		}
		p.failed(http.StatusForbidden, notAuthorized)(p.answer(a))
		p.failed(http.StatusNotFound, "wamp.error.no_such_realm")(p.post(0, "/call?realm=nowhere", count))
	})
}

func TestHTTP_01_BadRequests(t *testing.T) {
	here(t, func(p *place) {
		const badInput = "wamp.error.invalid_argument"
		topic := p.uri("topic")
		w := p.join("W")
		w.subscribe(topic, `{}`)
		for body, status := range map[string]int{
			``: 400, `[`: 400, `{`: 400, `{}`: 400, `{"topic":1}`: 400, `{"procedure":"a.b"}`: 400,
			`{"topic":null}`: 400, `{"topic":"a.b"} x`: 400,
			`{"topic":"a.b","args":{"a":1}}`: 400, `{"topic":"a.b","kwargs":[1]}`: 400,
			`{"topic":"a.b","args":"x"}`: 400, `{"topic":"a.b","options":[1]}`: 400,
			`{"topic":"a.b","options":{"exclude_me":1}}`: 400, `{"topic":"a.b","options":{"exclude":["x"]}}`: 400,
			`{"topic":"a.b","args":["` + "\xff" + `"]}`:                                          400,
			`{"topic":"a.b","args":` + strings.Repeat("[", 600) + strings.Repeat("]", 600) + `}`: 400,
			`{"topic":"a.b","options":{"ppt_scheme":"x_y"}}`:                                     501,
		} {
			p.failed(status, badInput)(p.post(0, "/publish", body))
		}
		for body, text := range map[string]string{
			`1`: "the request body must be a JSON object, not number", `{"topic":3}`: "topic must be a string",
			`{"topic":"a.b","options":7}`: "options must be an object, not 7",
		} {
			if _, out := p.post(0, "/publish", body); fmt.Sprint(out["args"]) != "["+text+"]" {
				p.Errorf("publishing %s gave the error arguments %v, want [%s]", body, out["args"], text)
			}
		}
		p.failed(http.StatusBadRequest, "wamp.error.invalid_uri")(p.post(0, "/publish", `{"topic":"a..b"}`))
		p.failed(http.StatusBadRequest, badInput)(p.post(0, "/call", `{"procedure":"a.b","options":{"timeout":"x"}}`))
		p.failed(http.StatusNotImplemented,
			badInput)(p.post(0, "/call", `{"procedure":"a.b","options":{"receive_progress":true}}`))
		for _, what := range []string{"session", "registration", "subscription"} {
			p.failed(http.StatusNotFound, "wamp.error.no_such_"+
				what)(p.post(0, "/call", fmt.Sprintf(`{"procedure":"wamp.%s.get","args":[7]}`, what)))
		}
		large := fmt.Sprintf(`{"topic":%q,"args":[%q]}`, topic, strings.Repeat("x", 1<<20))
		p.failed(http.StatusRequestEntityTooLarge, "wamp.error.payload_size_exceeded")(p.post(0, "/publish", large))
		p.failed(http.StatusUnsupportedMediaType, badInput)(p.post(0, "/publish", `{}`, "Content-Type", "text/plain"))
		p.failed(http.StatusUnsupportedMediaType, badInput)(p.post(0, "/publish", `{}`, "Content-Encoding", "gzip"))
		p.failed(http.StatusUnsupportedMediaType,
			badInput)(p.post(0, "/publish", `{}`, "Content-Type", "application/json; charset=latin1"))
		p.failed(http.StatusNotFound, "wamp.error.invalid_uri")(p.post(0, "/", `{}`))
		a, err := http.DefaultClient.Do(p.request(0, http.MethodGet, "/publish", ""))
		if err != nil {
			p.Fatal(err)
		}
		p.failed(http.StatusMethodNotAllowed, badInput)(p.answer(a))
		// The bad requests have ended neither the shared bridge session nor any other session.
		p.ok(p.post(0, "/publish", fmt.Sprintf(`{"topic":%q}`, topic)))
		w.expect(`[36,"*","*",{}]`)
	})
}

// While the authenticator is unavailable, configured users can still authenticate with any of their
// methods. Unknown users and wrong secrets get status 503, so that they retry.
func TestHTTP_01_UnavailableAuthenticator(t *testing.T) {
	file := configFile(t,
		"unlisted_roles: allow\nusers: [{authid: ann, role: r, scram: ink}]\nauthenticator: com.app.who\n")
	alone(t, func(p *place) {
		as := func(authID, secret string) (int, map[string]any) {
			r := p.request(0, http.MethodPost, "/call", `{"procedure":"wamp.session.count"}`)
			r.SetBasicAuth(authID, secret)
			a, err := http.DefaultClient.Do(r)
			if err != nil {
				p.Fatal(err)
			}
			return p.answer(a)
		}
		p.ok(as("ann", "ink"))
		p.failed(http.StatusServiceUnavailable, failed)(as("ann", "wrong"))
		p.failed(http.StatusServiceUnavailable, failed)(as("nobody", "ink"))
	}, "--config", file, "--bridge", "realm1")
}

// A client that closes only its sending side still reads the response, which must not invite it to
// repeat a call that has run.
func TestHTTP_01_HalfClosedCallHasAnUnknownOutcome(t *testing.T) {
	here(t, func(p *place) {
		a := p.join("A")
		procedure := p.uri("proc")
		r := a.register(procedure, `{}`)

		c := p.connection(0)
		if err := p.request(0, http.MethodPost, "/call", fmt.Sprintf(`{"procedure":%q}`, procedure)).Write(c); err !=
			nil {
			p.Fatal(err)
		}
		a.expect(`[68,"*",%d,{}]`, r)
		c.(*net.TCPConn).CloseWrite()

		answer, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			p.Fatal(err)
		}
		if again := answer.Header.Get("Retry-After"); again != "" {
			p.Errorf("unexpected Retry-After: %s", again)
		}
		p.failed(http.StatusBadGateway, "wamp.error.network_failure")(p.answer(answer))
	})
}

// If the bridge session ends during a call, the call may already have run, so the response must not
// invite a retry.
func TestHTTP_01_SessionEndsDuringCall(t *testing.T) {
	here(t, func(p *place) {
		a := p.joinAs("A", killRealm, allRoles)
		killer := p.joinKiller("K", killRealm)
		procedure := p.uri("proc")
		r := a.register(procedure, `{"disclose_caller":true}`)
		got := make(chan *http.Response, 1)
		go func() {
			answer, _ := http.DefaultClient.Do(p.request(0, http.MethodPost, "/call?realm="+killRealm,
				fmt.Sprintf(`{"procedure":%q}`, procedure)))
			got <- answer
		}()
		m := a.expect(`[68,"*",%d,"*"]`, r)
		killer.call("wamp.session.kill", `{}`, fmtArgs(num(m[3].(map[string]any)["caller"])))
		answer := <-got
		if answer == nil {
			p.Fatal("no response")
		}
		if again := answer.Header.Get("Retry-After"); again != "" {
			p.Errorf("unexpected Retry-After: %s", again)
		}
		status, out := p.answer(answer)
		p.failed(http.StatusBadGateway, "wamp.error.network_failure")(status, out)
		if text := fmt.Sprint(out["args"]); !strings.Contains(text, "may have been processed") {
			p.Errorf("the error %s does not warn that the call may have been processed", text)
		}
	})
}

// Requests that never send their body do not block other clients, regardless of their number and
// realms.
func TestHTTP_01_MissingBodiesBlockNoOtherClient(t *testing.T) {
	// The test is not parallel, because its 600 descriptors would leave too few for other tests.
	single(t, func(p *place) {
		for i := range 300 {
			p.announce("/publish?realm="+p.tenant(fmt.Sprint(i)), 1000+i%2*2_000_000)
		}
		p.ok(p.post(0, "/publish", `{"topic":"a.b"}`))
		p.ok(p.post(0, "/publish?realm="+p.tenant("other"), `{"topic":"a.b"}`))
	}, "--bridge", realm, "--realm", realm, "--realm", tenantRealms)
}

// announce sends only the headers of a request, and returns once the node waits for the body.
func (p *place) announce(path string, length int) {
	p.Helper()
	c := p.connection(0)
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n",
		path, length)
	if line, err := bufio.NewReader(c).ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 100 ") {
		p.Fatalf("%s: got %q, %v, want 100 Continue", path, line, err)
	}
}

// The bridge rejects cross-origin requests by the same rules as WebSocket.
func TestHTTP_01_Origins(t *testing.T) {
	alone(t, func(p *place) {
		body := `{"topic":"a.b"}`
		u, _ := url.Parse(p.nodes[0].URLs()[0])
		p.failed(http.StatusForbidden, notAuthorized)(p.post(0, "/publish", body, "Origin", "https://evil.example"))
		p.failed(http.StatusForbidden, notAuthorized)(p.post(0, "/publish", body, "Origin", "null"))
		p.ok(p.post(0, "/publish", body, "Origin", "http://"+u.Host))
		p.ok(p.post(0, "/publish", body, "Origin", "https://app.example"))
		a, err := http.DefaultClient.Do(p.request(0, http.MethodOptions,
			"/publish", "", "Origin", "https://app.example"))
		if err != nil {
			p.Fatal(err)
		}
		a.Body.Close()
		if a.StatusCode != http.StatusNoContent ||
			a.Header.Get("Access-Control-Allow-Origin") != "https://app.example" ||
			!strings.Contains(a.Header.Get("Access-Control-Allow-Headers"), "Content-Type") {
			p.Errorf("preflight: %d %v", a.StatusCode, a.Header)
		}
	}, "--bridge", "realm1", "--allowed-origins", "https://app.example", "--insecure")
}

// The bridge is disabled unless --bridge is set.
func TestHTTP_01_Off(t *testing.T) {
	alone(t, func(p *place) {
		c := p.connection(0)
		fmt.Fprintf(c, "POST /publish HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
		c.SetReadDeadline(time.Now().Add(patience))
		a, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			p.Fatal(err)
		}
		a.Body.Close()
		if a.StatusCode != http.StatusUpgradeRequired {
			p.Errorf("status %d", a.StatusCode)
		}
	})
}

// With like=crossbar, errors have status 200, because clients written for Crossbar expect that.
func TestHTTP_01_ErrorsLikeCrossbar(t *testing.T) {
	alone(t, func(p *place) {
		p.failed(http.StatusOK, "wamp.error.no_such_procedure")(p.post(0, "/call", `{"procedure":"com.nobody"}`))
		p.failed(http.StatusNotFound,
			"wamp.error.no_such_procedure")(p.post(0, "/call?realm=other", `{"procedure":"com.nobody"}`))
	}, "--bridge", realm, "--realm", realm+",like=crossbar", "--realm", "other")
}
