//go:build linux

package patterns

import (
	"os"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// A Client is a library or the HTTP bridge.
type Client struct {
	name   string
	offers ability
	// start prepares the client for the duration of a test, or skips that test.
	start func(t *testing.T) connectFunc
}

// An ability is what a pattern needs from a client. Each includes the lower ones.
type ability int

const (
	requests   ability = iota // it subscribes, publishes and calls
	sessions                  // its parties are of type *session
	pipelining                // it sends a request before the earlier SUBSCRIBE is confirmed
)

// A connectFunc returns a party that lasts until the test ends.
type connectFunc func(t *testing.T, address string) party

// fields is a JSON object, such as the options of a request.
type fields = map[string]any

// A party is one side of a pattern. Its methods wait for the router's response.
type party interface {
	// address returns the host and port that the party connects to.
	address() string
	// subscribe returns the first argument of each event.
	subscribe(t *testing.T, topic string, options fields) <-chan string
	publish(t *testing.T, topic, value string, options fields)
	// call returns the first value of the result.
	call(t *testing.T, procedure string, args ...any) (any, error)
}

// maxQueuedEvents is more than a subscription gets before a pattern has made its check.
const maxQueuedEvents = 16

// The clients that can play the patterns.
var (
	// Go has no pipelining, because its Subscribe returns only with the confirmation.
	Go = Client{"go", sessions, func(t *testing.T) connectFunc {
		return startAdapter(t, e2e.Built(t, e2e.BuildChaos), "go-adapter").connect
	}}
	JavaScript = Client{"js", pipelining, script("KLEEBLATT_NODE", "transport/js/conformance/adapter.mjs")}
	Python     = Client{"python", pipelining, script("KLEEBLATT_PYTHON", "transport/python/conformance/adapter.py")}
	// HTTP posts its publications and calls, and subscribes with server-sent events.
	HTTP = Client{"http", requests, func(*testing.T) connectFunc {
		return func(_ *testing.T, address string) party { return bridge(address) }
	}}
)

// script returns the start function of an adapter whose interpreter an environment variable names.
func script(variable, path string) func(*testing.T) connectFunc {
	return func(t *testing.T) connectFunc {
		interpreter := os.Getenv(variable)
		if interpreter == "" {
			t.Skip("set " + variable)
		}
		return startAdapter(t, interpreter, e2e.Path(path)).connect
	}
}
