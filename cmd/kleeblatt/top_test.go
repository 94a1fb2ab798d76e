//go:build unix && !slim

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/ops/admin"
)

func TestTopPrintsOneSample(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--metrics-prefixes", "com.shop.", "--realm", "realm1", "--realm", "other")
	const hostile = "com.shop.\x1b[2J\"x"
	for range 3 {
		declines(t, "no_such_procedure", "call", "--url", n.URLs()[0], hostile)
	}
	out := does(t, "top")
	if strings.Contains(out, "\x1b") || !strings.Contains(out,
		`FAILING com.shop.\u001b[2J"x fails 100 % of its calls with wamp.error.no_such_procedure`) {
		t.Errorf("top prints\n%s", out)
	}
	if out := does(t, "top", "--view", "nodes", "--realm", "other"); !strings.Contains(out, "   n1  ") ||
		strings.Contains(out, "com.shop") {
		t.Errorf("the nodes, in another realm, are\n%s", out)
	}
	var sample admin.Traffic
	if err := json.Unmarshal([]byte(does(t, "top", "-o", "json")), &sample); err != nil ||
		len(sample.Procedures) != 1 || sample.Procedures[0].URI != hostile {
		t.Errorf("top -o json gave %+v (error %v), want only the procedure %q", sample, err, hostile)
	}
	declines(t, `no node has the realm "nope": list the active realms`, "top", "--realm", "nope")
	declines(t, "such as --view topics", "top", "extra")
	declines(t, "such as --view nodes", "top", "nodes")
	declines(t, "use procedures, topics", "top", "--view", "queues")
	declines(t, "cannot sort topics by \"p99\"", "top", "--view", "topics", "--sort", "p99")

	// Names need the token or the socket. The summary and the selected series do not.
	declines(t, "admin_token_file", "top", "--admin", n.AdminAddr())
	for path, want := range map[string]string{
		"/traffic/nodes": `"name":"n1","missing":""`,
		"/metrics":       `kleeblatt_procedure_errors_total{realm="realm1",uri="com.shop.#1b[2J\"x"} 3` + "\n",
	} {
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" +
			n.AdminAddr() + path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if !strings.Contains(string(body), want) || (path != "/metrics" && strings.Contains(string(body), "com.shop")) {
			t.Errorf("%s lacks %s, or names a procedure: %.300s", path, want, body)
		}
	}
}

func TestTopCountsTheSilenceOfItsNode(t *testing.T) {
	if got := describeFetchError(noResponseError(statusTimeout), 12*time.Second); !strings.Contains(got,
		"no response for 12s") || len("STALE   "+got) > 80 {
		t.Errorf(`the silence is described as %q, want "no response for 12s" on a line of 80 columns`, got)
	}
}

func TestSessionsNamesAnUnknownID(t *testing.T) {
	var out strings.Builder
	if err := printSessions(stdio{stdout: &out, stderr: &out}, &admin.Sessions{}, []string{"12345"}); err != nil ||
		!strings.Contains(out.String(), "no open session has the ID 12345") ||
		!strings.Contains(out.String(), "QUEUE (BYTES)") {
		t.Errorf("listing an unknown session printed %q (error %v), want the heading and a note with its ID", &out, err)
	}
}

// The commands blame a node's version only if it has another one.
func TestCommandsExplainARefusedRequest(t *testing.T) {
	sockets(t)
	n := operated(t, "n1")
	serve := func(version, response string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/metrics" && version != "":
				fmt.Fprintf(w, "kleeblatt_build_info{version=%q} 1\n", version)
			case response != "":
				io.WriteString(w, response)
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	clientPort := "http" + strings.TrimSuffix(strings.TrimPrefix(n.URLs()[0], "ws"), "/ws")
	for address, want := range map[string]string{
		n.AdminAddr():           "without admin_token or admin_token_file",
		clientPort:              "not the admin port",
		serve("", ""):           "not the admin port",
		serve("", "<html>"):     "a kleeblatt node",
		serve(node.Version, ""): "a proxy",
		serve("0.3", ""):        "runs version 0.3",
	} {
		for _, command := range []string{"top", "reload --all", "explain --user joe com.a", "sessions"} {
			status, _, complaint := ask(t.Context(), append(strings.Fields(command), "--admin", address)...)
			if status != exitFailed || !strings.Contains(complaint, want) ||
				strings.Contains(complaint, "version") != strings.Contains(want, "version") {
				t.Errorf("%s: status %d, %q, want %q", command, status, complaint, want)
			}
		}
	}
}
