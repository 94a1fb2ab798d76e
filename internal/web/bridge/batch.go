package bridge

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxBatchPublications limits the publications in one request.
const maxBatchPublications = 1000

var (
	errBatchTooLong = httpError{http.StatusRequestEntityTooLarge,
		fmt.Sprintf("the array has more than %d publications, so none was published; split it into several requests", maxBatchPublications)}
	errNotSent = httpError{http.StatusServiceUnavailable,
		"the request timed out before this message was sent; send it again"}
)

// publicationBatch is the array of publications in one request.
type publicationBatch []batchItem

// batchItem is one parsed element of a publicationBatch: a publish request, or the error that makes the element
// invalid.
type batchItem struct {
	request *request
	err     error
}

// isBatch reports whether body starts like a JSON array.
func isBatch(body []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(bytes.TrimPrefix(body, byteOrderMark), " \t\r\n"), []byte("["))
}

// parseBatch parses a request body that is a JSON array of publications. It fails only if the array as a whole is
// malformed or too long. The error of an invalid element is stored in that element's batchItem.
func parseBatch(body []byte, traceparent string) (publicationBatch, error) {
	body = bytes.TrimPrefix(body, byteOrderMark)
	if !json.Valid(body) {
		body = codec.ReplaceNaNWithNull(body)
		if err := json.Unmarshal(body, new(json.RawMessage)); err != nil {
			return nil, badRequest("the request body is not valid JSON: " + err.Error())
		}
	}
	var items publicationBatch
	d := json.NewDecoder(bytes.NewReader(body))
	d.Token() // skips the opening bracket
	for d.More() {
		if len(items) == maxBatchPublications {
			return nil, errBatchTooLong
		}
		var element json.RawMessage
		if err := d.Decode(&element); err != nil {
			return nil, invalidBodyError(err)
		}
		q, err := parseBatchItem(element)
		if err == nil {
			q.setTraceparent(traceparent, publishPath)
		}
		items = append(items, batchItem{q, err})
	}
	return items, nil
}

// parseBatchItem parses one publication of a batch. Unlike a publication that is sent alone, it must not have unknown
// keys or options, because ignoring a realm or a receiver filter would send the event to the wrong subscribers.
func parseBatchItem(element []byte) (*request, error) {
	q, err := parseRequest(element, publishPath)
	if err != nil {
		return nil, err
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(element, &keys); err != nil {
		return nil, invalidBodyError(err)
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
		return nil, badRequest(fmt.Sprintf("unknown key %q; %s", excerptForError([]byte(k)), advice))
	}
	for _, k := range slices.Sorted(maps.Keys(q.Options)) {
		if !codec.IsOption(wamp.Publish, k) {
			return nil, badRequest(fmt.Sprintf("unknown option %q; use WAMP's spelling, such as eligible_authid, or the prefix x_ for a custom option", excerptForError([]byte(k))))
		}
	}
	return q, nil
}

func (b publicationBatch) toOperation() *operation {
	o := &operation{messages: make([]message, len(b)), isBatch: true, timeout: defaultCallTimeout}
	for i, item := range b {
		if item.err != nil {
			o.messages[i].err = item.err
		} else {
			o.messages[i] = item.request.publishMessage()
		}
	}
	return o
}

// batchResponse builds the response to a batch of n publications. It is a JSON array whose entry i is the body that
// publication i would have received as a separate request. The function wait returns the reply to publication i.
func batchResponse(n int, wait func(i int) reply) response {
	text := []byte("[")
	for i := range n {
		if i > 0 {
			text = append(text, ',')
		}
		r := wait(i)
		if r.err == nil {
			text = appendPublishedJSON(text, &r)
		} else {
			_, f := errorStatusAndBody(r.err)
			text = append(text, slices.Concat(f.jsonParts()...)...)
		}
		r.memoryCharge.Release()
	}
	return response{bodyParts: [][]byte{append(text, "]\n"...)}}
}
