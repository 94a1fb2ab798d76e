//go:build linux

package patterns

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/task"
)

// A bridge is a party that uses the HTTP bridge at this address.
type bridge string

func (b bridge) address() string { return string(b) }

// subscribe returns when the response has started. Its options are the request's parameters.
func (b bridge) subscribe(t *testing.T, topic string, options fields) <-chan string {
	query := url.Values{"topic": {topic}}
	for name, value := range options {
		if name != "x_barrier" { // the bridge sets its own
			query.Set(name, fmt.Sprint(value))
		}
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+b.address()+"/subscribe?"+query.Encode(), nil)
	if err != nil {
		t.Fatal(err)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s", request.URL, response.Status)
	}

	events := make(chan string, maxQueuedEvents)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer response.Body.Close()
		readMessages(response.Body, events)
	})
	t.Cleanup(reading.Wait)
	return events
}

// readMessages sends the first argument of each published event in a stream of server-sent events.
func readMessages(stream io.Reader, events chan<- string) {
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		data, isData := strings.CutPrefix(lines.Text(), "data: ")
		var message struct{ Args []string }
		if isData && json.Unmarshal([]byte(data), &message) == nil && len(message.Args) > 0 {
			task.Offer(events, message.Args[0])
		}
	}
}

func (b bridge) publish(t *testing.T, topic, value string, options fields) {
	if _, err := b.post(t, "/publish", fields{"topic": topic, "args": []any{value}, "options": options}); err != nil {
		t.Fatal(err)
	}
}

func (b bridge) call(t *testing.T, procedure string, args ...any) (any, error) {
	return b.post(t, "/call", fields{"procedure": procedure, "args": append([]any{}, args...)})
}

// post returns the first value of the response's args.
func (b bridge) post(t *testing.T, path string, request fields) (any, error) {
	body, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}

	web := http.Client{Timeout: e2e.Patience}
	response, err := web.Post("http://"+b.address()+path, "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	var result struct {
		Args  []any
		Error string
	}
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		t.Fatalf("POST %s: %s: %v", path, response.Status, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("POST %s: %s: %s %v", path, response.Status, result.Error, result.Args)
	}
	return first(result.Args), nil
}
