package bridge

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"kleeblatt/internal/client"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// request is what a body says.
type request struct {
	URI     string
	Options map[string]json.RawMessage
	Payload client.Payload
}

// problem is what is wrong with a request; its text is for the one who made it.
type problem struct {
	status int
	text   string
}

func (p problem) Error() string { return p.text }

func bad(text string) error { return problem{http.StatusBadRequest, text} }

// byteOrderMark starts the files of many Windows programs.
var byteOrderMark = []byte("\ufeff")

// parseOperation parses the body of a POST request. traceparent may be empty.
func parseOperation(body []byte, path, traceparent string) (operation, error) {
	if path == publishPath && isBatch(body) {
		b, err := parseBatch(body, traceparent)
		return b.publish, err
	}
	q, err := parseRequest(body, path)
	if err != nil {
		return nil, err
	}
	q.trace(traceparent, path)
	if path == callPath {
		return q.call, nil
	}
	return q.publish, nil
}

// parseRequest reads {"topic" or "procedure", "args", "kwargs", "options"}; other keys are passed over, null stands for nothing.
// It keeps pieces of body.
func parseRequest(body []byte, path string) (*request, error) {
	var text struct {
		Topic     *string         `json:"topic"`
		Procedure *string         `json:"procedure"`
		Args      json.RawMessage `json:"args"`
		Kwargs    json.RawMessage `json:"kwargs"`
		Options   json.RawMessage `json:"options"`
	}
	body = bytes.TrimPrefix(body, byteOrderMark)
	if !utf8.Valid(body) {
		return nil, bad("the request body is not valid UTF-8; encode the JSON as UTF-8")
	}
	if err := json.Unmarshal(body, &text); err != nil {
		if json.Unmarshal(codec.JSONWithNulls(body), &text) != nil {
			return nil, unreadable(err)
		}
	}
	q := &request{}
	if err := json.Unmarshal(orElse(whole(text.Options), "[]", "{}"), &q.Options); err != nil {
		return nil, bad("options must be an object, not " + came(text.Options))
	}
	uri, name := text.Topic, "topic"
	if path == callPath {
		uri, name = text.Procedure, "procedure"
	}
	if uri == nil {
		return nil, bad("the request body has no " + name + `; send {"` + name + `": "com.example.name", "args": [1]}`)
	}
	q.URI = *uri
	args, kwargs := orElse(whole(text.Args), "{}", "[]"), orElse(whole(text.Kwargs), "[]", "{}")
	switch {
	case args[0] != '[':
		return nil, bad("args must be a list, not " + came(args))
	case kwargs[0] != '{':
		return nil, bad("kwargs must be an object, not " + came(kwargs))
	case string(kwargs) == "{}":
		kwargs = nil
	}
	if string(args) == "[]" && kwargs == nil {
		args = nil
	}
	q.Payload = client.JSONPayload(args, kwargs)
	return q, q.check(path)
}

// cameMax is how many bytes of a value a person is told of.
const cameMax = 40

// came is a value as it stood in the body, cut.
func came(v []byte) string {
	if v = bytes.TrimSpace(v); len(v) > cameMax {
		return strings.ToValidUTF8(string(v[:cameMax]), "") + "…"
	}
	return string(v)
}

// unreadable says what is wrong with a body, without a word of the program's own types.
func unreadable(err error) error {
	var kind *json.UnmarshalTypeError
	switch {
	case !errors.As(err, &kind):
		return bad("the request body must be a JSON object: " + err.Error())
	case kind.Field != "":
		return bad(kind.Field + " must be a string")
	}
	return bad("the request body must be a JSON object, not " + kind.Value)
}

// check finds what would end a session, which others use, too: what the router cannot read, and features that the session has not announced.
func (q *request) check(path string) error {
	for k := range q.Options {
		if strings.HasPrefix(k, "ppt_") {
			return problem{http.StatusNotImplemented, "options." + k + ": the HTTP bridge does not support payload passthru mode"}
		}
	}
	for _, k := range []string{"receive_progress", "progress"} {
		if v := q.Options[k]; v != nil && string(v) != "false" {
			return problem{http.StatusNotImplemented, "options." + k + ": the HTTP bridge does not support progressive calls or results"}
		}
	}
	verb := wamp.Publish
	if path == callPath {
		verb = wamp.Call
	}
	uri, _ := json.Marshal(q.URI)
	text := fmt.Appendf(nil, "[%d,1,%s,%s", verb, q.dict("", ""), uri)
	if q.Payload.N > 0 {
		text = append(append(text, ','), q.Payload.Raw...)
	}
	var p codec.Parser
	var m codec.Message
	err := p.Parse(wamp.JSON, append(text, ']'), &m)
	if err == nil {
		err = p.Strictly(verb)
	}
	if err != nil {
		return bad("the request cannot be converted to a WAMP message: " + err.Error())
	}
	return nil
}

// orElse is v, or otherwise where v is missing or what PHP and Lua write for an empty one.
func orElse(v []byte, empty, otherwise string) []byte {
	if v == nil || string(v) == empty {
		return []byte(otherwise)
	}
	return v
}

// whole is a value, nil where there is none.
func whole(v json.RawMessage) []byte {
	if v = bytes.TrimSpace(v); string(v) == "null" || len(v) == 0 {
		return nil
	}
	return v
}

// dict is the request's options in JSON, with what the bridge sets.
func (q *request) dict(key string, value string) json.RawMessage {
	o := make(map[string]json.RawMessage, len(q.Options)+1)
	for k, v := range q.Options {
		o[k] = v
	}
	if key != "" {
		o[key] = json.RawMessage(value)
	}
	b, err := json.Marshal(o)
	if err != nil {
		panic("bridge: cannot encode valid JSON fragments: " + err.Error())
	}
	return b
}

// published is the response to a publication.
type published struct {
	ID uint64 `json:"id"`
}

// startPublish always requests an acknowledgement, because the router does not report a refusal otherwise.
func (q *request) startPublish(ctx context.Context, c *client.Client) (*client.Acknowledgement, error) {
	return c.StartPublish(ctx, q.URI, q.Payload, &client.PublishOptions{Acknowledge: true, Raw: q.dict("acknowledge", "true")})
}

func (q *request) publish(ctx context.Context, c *client.Client) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ack, err := q.startPublish(ctx, c)
	if err != nil {
		return nil, err
	}
	id, err := ack.Wait(ctx)
	return published{id}, err
}

func (q *request) call(ctx context.Context, c *client.Client) (any, error) {
	limit := callTimeout
	if t := q.Options["timeout"]; t != nil {
		ms, err := strconv.ParseUint(string(t), 10, 32)
		if err != nil {
			return nil, bad("options.timeout must be an integer number of milliseconds, not " + came(t))
		}
		if ms > 0 {
			limit = min(time.Duration(ms)*time.Millisecond, callTimeoutMax)
		}
	}
	// The router's own deadline first, since it knows more to say.
	ctx, cancel := context.WithTimeout(ctx, limit+time.Second)
	defer cancel()
	r, err := c.Call(ctx, q.URI, q.Payload, &client.CallOptions{Raw: q.dict("timeout", strconv.FormatInt(limit.Milliseconds(), 10))})
	if err != nil {
		return nil, err
	}
	args, kwargs, err := r.Payload.JSON()
	return struct {
		Args   json.RawMessage `json:"args"`
		Kwargs json.RawMessage `json:"kwargs"`
	}{args, kwargs}, err
}

// statusOf is the HTTP status of a WAMP error. What this router does not say itself comes from a callee.
func statusOf(uri string) int {
	if s, ok := statuses[uri]; ok {
		return s
	}
	return http.StatusInternalServerError
}

var statuses = map[string]int{
	wamp.ErrInvalidURI:             http.StatusBadRequest,
	wamp.ErrInvalidArgument:        http.StatusBadRequest,
	wamp.ErrProtocolViolation:      http.StatusBadRequest,
	wamp.ErrDiscloseMeDisallowed:   http.StatusBadRequest,
	wamp.ErrAuthenticationRequired: http.StatusUnauthorized,
	wamp.ErrAuthenticationDenied:   http.StatusUnauthorized,
	wamp.ErrRevoked:                http.StatusUnauthorized,
	wamp.ErrNoMatchingAuthMethod:   http.StatusUnauthorized,
	wamp.ErrNotAuthorized:          http.StatusForbidden,
	wamp.ErrNoSuchRole:             http.StatusForbidden,
	wamp.ErrNoSuchProcedure:        http.StatusNotFound,
	wamp.ErrNoSuchRealm:            http.StatusNotFound,
	wamp.ErrNoSuchSession:          http.StatusNotFound,
	wamp.ErrNoSuchRegistration:     http.StatusNotFound,
	wamp.ErrNoSuchSubscription:     http.StatusNotFound,
	wamp.ErrPayloadSizeExceeded:    http.StatusRequestEntityTooLarge,
	wamp.ErrFeatureNotSupported:    http.StatusNotImplemented,
	wamp.ErrCanceled:               http.StatusBadGateway, // the callee is gone
	wamp.ErrNetworkFailure:         http.StatusBadGateway,
	wamp.ErrUnavailable:            http.StatusServiceUnavailable,
	wamp.CloseSystemShutdown:       http.StatusServiceUnavailable,
	wamp.ErrNoAvailableCallee:      http.StatusServiceUnavailable,
	wamp.ErrAuthenticationFailed:   http.StatusServiceUnavailable, // who knows the client, or what it may do, could not be asked
	wamp.ErrAuthorizationFailed:    http.StatusServiceUnavailable,
	wamp.ErrTimeout:                http.StatusGatewayTimeout,
}

// judge says what an error that is no ERROR means for the client.
func judge(err error) (status int, uri, text string) {
	var a *client.AbortError
	var p problem
	switch {
	case errors.As(err, &p) && p.status == http.StatusServiceUnavailable:
		return p.status, wamp.ErrUnavailable, p.text
	case errors.As(err, &p) && p.status == http.StatusRequestEntityTooLarge:
		return p.status, wamp.ErrPayloadSizeExceeded, p.text
	case errors.As(err, &p):
		return p.status, wamp.ErrInvalidArgument, p.text
	case errors.Is(err, errThrottled):
		return http.StatusTooManyRequests, errThrottled.Reason, errThrottled.Message
	case errors.As(err, &a):
		return statusOf(a.Reason), a.Reason, a.Message
	case errors.Is(err, client.ErrTooLarge):
		return http.StatusRequestEntityTooLarge, wamp.ErrPayloadSizeExceeded,
			"the request exceeds the maximum message size"
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout, wamp.ErrTimeout, "timed out waiting for a response"
	case errors.Is(err, client.ErrLost), errors.Is(err, client.ErrClosed): // no 503, which invites to repeat it
		return http.StatusBadGateway, wamp.ErrNetworkFailure,
			"the session ended before the response arrived; the request may have been processed"
	}
	return http.StatusServiceUnavailable, wamp.ErrUnavailable, "cannot open a session for this request; try again later"
}
