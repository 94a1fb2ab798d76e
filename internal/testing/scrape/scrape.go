package scrape

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"
	"strings"
)

// maxResponseBytes bounds the body that Get reads.
const maxResponseBytes = 4 << 20

// Get returns the body of the response to a GET request, with an error unless the status is 200. It
// sends token as a bearer token, unless that is "".
func Get(ctx context.Context, client *http.Client, url, token string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: HTTP status %s", url, response.Status)
	}
	return body, err
}

// Samples yields the lines of the Prometheus text format: the name with its labels, and the value.
func Samples(text string) iter.Seq2[string, string] {
	return func(yield func(series, value string) bool) {
		for line := range strings.Lines(text) {
			line = strings.TrimSpace(line)
			at := strings.LastIndexByte(line, ' ')
			if at >= 0 && line[0] != '#' && !yield(line[:at], line[at+1:]) {
				return
			}
		}
	}
}

// Values returns the values of a metric's series, in the order of the text. The name may include
// all labels of one series.
func Values(text, name string) (values []float64) {
	for series, value := range Samples(text) {
		if series != name && !strings.HasPrefix(series, name+"{") {
			continue
		}
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			values = append(values, v)
		}
	}
	return values
}

// Sum returns the total of a count's series. It panics if there is none, so that a test cannot take
// a misspelled name for 0.
func Sum(text []byte, name string) (sum int) {
	values := Values(string(text), name)
	if values == nil {
		panic("scrape: the metrics have no " + name)
	}

	for _, v := range values {
		sum += int(v)
	}
	return sum
}

// View is a node's response to GET /cluster.
type View struct {
	Node    string
	Ready   bool
	Digest  string
	Members []struct{ State, Link string }
}

// ParseView decodes the results of a request for /cluster.
func ParseView(body []byte, err error) (View, error) {
	var v View
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}

// Reachable returns the number of peers that the node routes to.
func (v View) Reachable() (n int) {
	for _, m := range v.Members {
		if m.State == "reachable" {
			n++
		}
	}
	return n
}

// Meshed returns nil if the nodes with these views are ready and reach each other. It passes on the
// error of their request.
func Meshed(views []View, err error) error {
	for _, v := range views {
		if err == nil && (!v.Ready || v.Reachable() != len(views)-1) {
			err = fmt.Errorf("%s reaches %d of %d others (ready: %t)", v.Node, v.Reachable(), len(views)-1, v.Ready)
		}
	}
	return err
}

// EqualTables is like [Meshed], but checks that the nodes have the same table digest.
func EqualTables(views []View, err error) error {
	for _, v := range views {
		if err == nil && v.Digest != views[0].Digest {
			err = fmt.Errorf("%s and %s have unequal tables", v.Node, views[0].Node)
		}
	}
	return err
}

// Converged combines [Meshed] and [EqualTables].
func Converged(views []View, err error) error { return EqualTables(views, Meshed(views, err)) }
