package bridge

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"kleeblatt/internal/client"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// maxBatch limits the publications in one request.
const maxBatch = 1000

var (
	errBatchTooLong = problem{http.StatusRequestEntityTooLarge,
		fmt.Sprintf("the array has more than %d publications, so none was published; split it into several requests", maxBatch)}
	errNotSent = problem{http.StatusServiceUnavailable,
		"the request timed out before this publication was sent; send it again"}
)

// batch is the array of publications in one request.
type batch []batchItem

// batchItem is a publication, or the reason why it is invalid.
type batchItem struct {
	request *request
	err     error
}

// isBatch reports whether body starts like a JSON array.
func isBatch(body []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(bytes.TrimPrefix(body, byteOrderMark), " \t\r\n"), []byte("["))
}

// parseBatch parses each element of an array. It fails only if the array as a whole is
// malformed or too long.
func parseBatch(body []byte, traceparent string) (batch, error) {
	body = bytes.TrimPrefix(body, byteOrderMark)
	if !json.Valid(body) {
		body = codec.JSONWithNulls(body)
		if err := json.Unmarshal(body, new(json.RawMessage)); err != nil {
			return nil, bad("the request body is not valid JSON: " + err.Error())
		}
	}
	var items batch
	d := json.NewDecoder(bytes.NewReader(body))
	d.Token() // the opening bracket
	for d.More() {
		if len(items) == maxBatch {
			return nil, errBatchTooLong
		}
		var element json.RawMessage
		if err := d.Decode(&element); err != nil {
			return nil, unreadable(err)
		}
		q, err := parseItem(element)
		if err == nil {
			q.trace(traceparent, publishPath)
		}
		items = append(items, batchItem{q, err})
	}
	return items, nil
}

// parseItem parses an element of an array. Unlike a single publication, it must not have unknown keys or options, because
// an ignored realm or filter would send the event to the wrong subscribers.
func parseItem(element []byte) (*request, error) {
	q, err := parseRequest(element, publishPath)
	if err != nil {
		return nil, err
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(element, &keys); err != nil {
		return nil, unreadable(err)
	}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		advice := "a publication has only topic, args, kwargs and options"
		switch {
		case k == "topic", k == "args", k == "kwargs", k == "options":
			continue
		case k == "realm":
			advice = "send one request for each realm, to /publish?realm=NAME"
		case codec.IsOption(wamp.Publish, k):
			advice = "move it into options"
		}
		return nil, bad(fmt.Sprintf("unknown key %q; %s", came([]byte(k)), advice))
	}
	for _, k := range slices.Sorted(maps.Keys(q.Options)) {
		if !codec.IsOption(wamp.Publish, k) {
			return nil, bad(fmt.Sprintf("unknown option %q; use WAMP's spelling, such as eligible_authid, or the prefix x_ for a custom option", came([]byte(k))))
		}
	}
	return q, nil
}

// publish returns, for each item, the response that it would get as a request of its own. It sends all publications before it
// waits for the first acknowledgement. The router keeps their order because they share a session.
func (b batch) publish(ctx context.Context, c *client.Client) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	results, acks := make([]any, len(b)), make([]*client.Acknowledgement, len(b))
	for i, item := range b {
		err := item.err
		if err == nil && ctx.Err() != nil {
			err = errNotSent
		}
		if err == nil {
			acks[i], err = item.request.startPublish(ctx, c)
		}
		if err != nil {
			_, results[i] = describe(err)
		}
	}
	for i, ack := range acks {
		if ack == nil {
			continue
		}
		if id, err := ack.Wait(ctx); err != nil {
			_, results[i] = describe(err)
		} else {
			results[i] = published{id}
		}
	}
	return results, nil
}
