package bridge

import (
	"fmt"
	"net/http"
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxBatchPublications limits the publications in one request.
const maxBatchPublications = 1000

var (
	errBatchTooLong error = httpError{http.StatusRequestEntityTooLarge,
		fmt.Sprintf("the array has more than %d publications, so none was published; split it into several requests",
			maxBatchPublications)}
	errNotSent = httpError{http.StatusServiceUnavailable,
		"the request timed out, or its client closed the connection, before this message was sent; send it again"}
)

// readBatch reads an array of publications into o. It fails only if the array is too long. The
// error of an invalid element is stored in that element's message.
func (p *requestParser) readBatch(o *operation) (err error) {
	p.reader.readContainer('[', ']', func() {
		if len(o.messages) < maxBatchPublications {
			text, refusal := p.readMessage(o)
			o.messages = append(o.messages, message{text, refusal})
		} else {
			err = errBatchTooLong
			p.reader.readValue()
		}
	})
	return err
}

// checkAllKeysKnown checks a publication of a batch. Unlike a publication that is sent alone, it
// must not have unknown keys or options, because ignoring a realm or a receiver filter would send
// the event to the wrong subscribers.
func (p *requestParser) checkAllKeysKnown(q *request) error {
	if len(q.unknownKeys) > 0 {
		key := slices.Min(q.unknownKeys)
		advice := "a publication has only topic, args, kwargs and options"
		switch {
		case key == "realm":
			advice = "send one request for each realm, to /publish?realm=NAME"
		case codec.IsOption(wamp.Publish, key):
			advice = "move it into options"
		}
		return badRequest(fmt.Sprintf("unknown key %q; %s", key, advice))
	}

	for _, f := range p.options {
		if !codec.IsOption(wamp.Publish, f.key) {
			return badRequest(fmt.Sprintf(
				"unknown option %q; use WAMP's spelling, such as eligible_authid, or the prefix x_ for a custom option",
				excerptForError([]byte(f.key))))
		}
	}
	return nil
}

// batchResponse builds the response to a batch. It is a JSON array whose entry i is the body that
// publication i would have received as a separate request.
func batchResponse(requests []pendingRequest) response {
	text := append(make([]byte, 0, (len(requests)+1)*publishedJSONBytes), '[')
	for i := range requests {
		if i > 0 {
			text = append(text, ',')
		}

		r := &requests[i].reply
		if r.err == nil {
			text = append(appendOpenPublishedJSON(text, r), '}')
		} else {
			_, f := errorStatusAndBody(r.err)
			text = append(text, slices.Concat(f.jsonParts()...)...)
		}
		r.memoryCharge.Release()
	}

	return response{bodyParts: [][]byte{append(text, "]\n"...)}}
}
