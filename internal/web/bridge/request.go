package bridge

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/pool"
)

// request is the parsed body of a publication or call.
type request struct {
	URI     string
	Options map[string]json.RawMessage
	Payload client.Payload
}

// httpError is an error with an HTTP status. Its text is sent to the client.
type httpError struct {
	status int
	text   string
}

func (p httpError) Error() string { return p.text }

func badRequest(text string) error { return httpError{http.StatusBadRequest, text} }

// byteOrderMark is the UTF-8 byte order mark, which many Windows programs write at the start of a file.
var byteOrderMark = []byte("\ufeff")

// parseRequest parses {"topic" or "procedure", "args", "kwargs", "options"}. It ignores other keys, and treats null as
// absent.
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
		return nil, badRequest("the request body is not valid UTF-8; encode the JSON as UTF-8")
	}
	if err := json.Unmarshal(body, &text); err != nil {
		if json.Unmarshal(codec.ReplaceNaNWithNull(body), &text) != nil {
			return nil, invalidBodyError(err)
		}
	}
	q := &request{}
	if err := json.Unmarshal(defaultIfEmpty(trimmedOrNil(text.Options), "[]", "{}"), &q.Options); err != nil {
		return nil, badRequest("options must be an object, not " + excerptForError(text.Options))
	}
	uri, name := text.Topic, "topic"
	if path == callPath {
		uri, name = text.Procedure, "procedure"
	}
	if uri == nil {
		return nil, badRequest("the request body has no " + name + `; send {"` + name + `": "com.example.name", "args": [1]}`)
	}
	q.URI = *uri
	args, kwargs := defaultIfEmpty(trimmedOrNil(text.Args), "{}", "[]"), defaultIfEmpty(trimmedOrNil(text.Kwargs), "[]", "{}")
	switch {
	case args[0] != '[':
		return nil, badRequest("args must be a list, not " + excerptForError(args))
	case kwargs[0] != '{':
		return nil, badRequest("kwargs must be an object, not " + excerptForError(kwargs))
	case string(kwargs) == "{}":
		kwargs = nil
	}
	if string(args) == "[]" && kwargs == nil {
		args = nil
	}
	q.Payload = client.JSONPayload(args, kwargs)
	return q, q.checkSupported(path)
}

// maxExcerptBytes is how much of a value an error message shows.
const maxExcerptBytes = 40

// excerptForError returns a value from the body, truncated for an error message.
func excerptForError(v []byte) string {
	v = bytes.TrimSpace(v)
	if len(v) > maxExcerptBytes {
		return strings.ToValidUTF8(string(v[:maxExcerptBytes]), "") + "…"
	}
	return string(v)
}

// invalidBodyError converts an error of encoding/json to one that does not mention Go types.
func invalidBodyError(err error) error {
	var kind *json.UnmarshalTypeError
	switch {
	case !errors.As(err, &kind):
		return badRequest("the request body must be a JSON object: " + err.Error())
	case kind.Field != "":
		return badRequest(kind.Field + " must be a string")
	}
	return badRequest("the request body must be a JSON object, not " + kind.Value)
}

// sessionChangingProcedures are the meta procedures that change the caller's session. The bridge rejects them, because
// later requests with the same credentials would inherit the change. A token renewal would even let the old token
// outlive its expiry and revocation.
var sessionChangingProcedures = []string{wamp.ProcedureRenew, wamp.ProcedureResume, wamp.ProcedureAddTestament, wamp.ProcedureFlushTestaments}

// checkSupported rejects requests that would end or change the shared session: a message that the router cannot parse, a feature
// that the session has not announced, and the sessionChangingProcedures.
func (q *request) checkSupported(path string) error {
	for k := range q.Options {
		if strings.HasPrefix(k, "ppt_") {
			return httpError{http.StatusNotImplemented, "options." + k + ": the HTTP bridge does not support payload passthru mode"}
		}
	}
	for _, k := range []string{"receive_progress", "progress"} {
		if v := q.Options[k]; v != nil && string(v) != "false" {
			return httpError{http.StatusNotImplemented, "options." + k + ": the HTTP bridge does not support progressive calls or results"}
		}
	}
	msgType := wamp.Publish
	if path == callPath {
		msgType = wamp.Call
	}
	if msgType == wamp.Call && slices.Contains(sessionChangingProcedures, q.URI) {
		remedy := "use a WebSocket connection"
		if q.URI == wamp.ProcedureRenew {
			remedy = "send the new token in the Authorization header"
		}
		return httpError{http.StatusNotImplemented, "the HTTP bridge does not support " + q.URI + ", because requests share their session; " + remedy}
	}
	text := q.appendURIAndPayload(fmt.Appendf(nil, "[%d,1,%s", msgType, q.encodeOptions("", "")))
	var p codec.Parser
	var m codec.Message
	err := p.Parse(wamp.JSON, text, &m)
	if err == nil {
		err = p.CheckStrict(msgType)
	}
	if err != nil {
		return badRequest("the request cannot be converted to a WAMP message: " + err.Error())
	}
	return nil
}

// defaultIfEmpty returns the parameter otherwise if v is nil or equals the parameter empty, and v in all other cases.
// Callers use it to accept {} for [] and the reverse, because PHP and Lua do not distinguish empty lists from empty
// objects.
func defaultIfEmpty(v []byte, empty, otherwise string) []byte {
	if v == nil || string(v) == empty {
		return []byte(otherwise)
	}
	return v
}

// trimmedOrNil returns the trimmed value, or nil if it is missing or null.
func trimmedOrNil(v json.RawMessage) []byte {
	v = bytes.TrimSpace(v)
	if string(v) == "null" || len(v) == 0 {
		return nil
	}
	return v
}

// encodeOptions returns the request's options as JSON. Unless key is "", it adds that option with the given JSON value.
func (q *request) encodeOptions(key string, value string) json.RawMessage {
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

// statusOfErrorURI returns the HTTP status for a WAMP error URI. An unknown URI is a callee's own error, and gives 500.
func statusOfErrorURI(uri string) int {
	if s, ok := statusByErrorURI[uri]; ok {
		return s
	}
	return http.StatusInternalServerError
}

var statusByErrorURI = map[string]int{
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
	wamp.ErrNoHistory:              http.StatusNotFound,
	wamp.ErrPayloadSizeExceeded:    http.StatusRequestEntityTooLarge,
	wamp.ErrFeatureNotSupported:    http.StatusNotImplemented,
	wamp.ErrCanceled:               http.StatusBadGateway, // the callee is gone
	wamp.ErrNetworkFailure:         http.StatusBadGateway,
	wamp.ErrUnavailable:            http.StatusServiceUnavailable,
	wamp.CloseSystemShutdown:       http.StatusServiceUnavailable,
	wamp.ErrNoAvailableCallee:      http.StatusServiceUnavailable,
	wamp.ErrAuthenticationFailed:   http.StatusServiceUnavailable, // the authenticator or authorizer is unavailable
	wamp.ErrAuthorizationFailed:    http.StatusServiceUnavailable,
	wamp.ErrTimeout:                http.StatusGatewayTimeout,
}

// classifyError returns the HTTP status, error URI and text for an error that is not a WAMP ERROR.
func classifyError(err error) (status int, uri, text string) {
	var a *client.AbortError
	var p httpError
	switch {
	case errors.As(err, &p) && p.status == http.StatusServiceUnavailable:
		return p.status, wamp.ErrUnavailable, p.text
	case errors.As(err, &p) && p.status == http.StatusRequestEntityTooLarge:
		return p.status, wamp.ErrPayloadSizeExceeded, p.text
	case errors.As(err, &p) && p.status == http.StatusBadGateway:
		return p.status, wamp.ErrNetworkFailure, p.text
	case errors.As(err, new(*pool.FullError)):
		return http.StatusServiceUnavailable, wamp.ErrUnavailable, err.Error()
	case errors.As(err, &p):
		return p.status, wamp.ErrInvalidArgument, p.text
	case errors.Is(err, errThrottled):
		return http.StatusTooManyRequests, errThrottled.Reason, errThrottled.Message
	case errors.As(err, &a):
		return statusOfErrorURI(a.Reason), a.Reason, a.Message
	case errors.Is(err, client.ErrTooLarge):
		return http.StatusRequestEntityTooLarge, wamp.ErrPayloadSizeExceeded,
			"the request exceeds the maximum message size"
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout, wamp.ErrTimeout, "timed out waiting for a response"
	case errors.Is(err, errDisksUnavailable):
		return http.StatusGatewayTimeout, wamp.ErrMayHaveRun, err.Error()
	case errors.Is(err, client.ErrLost): // the status is not 503, because 503 invites the client to repeat the request
		return http.StatusBadGateway, wamp.ErrNetworkFailure,
			"the session ended before the response arrived; the request may have been processed"
	}
	return http.StatusServiceUnavailable, wamp.ErrUnavailable,
		"cannot open a session, because the node is shutting down or has reached limits.connections; use another node or try again later"
}
