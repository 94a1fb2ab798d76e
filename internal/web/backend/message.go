package backend

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"kleeblatt/internal/base/textfile"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/traceparent"
)

// The body of a POST has the fields of requestHead, then args and kwargs, and then those of
// requestTail.
type requestHead struct {
	Realm     string `json:"realm"`
	Procedure string `json:"procedure"`
}

type requestTail struct {
	Caller  *caller `json:"caller"`
	Details details `json:"details,omitempty"`
	Router  string  `json:"router,omitempty"` // marks the router's own calls
}

type caller struct {
	Session  uint64 `json:"session"`
	AuthID   string `json:"authid"`
	AuthRole string `json:"authrole"`
}

var routerMarks = [...]string{
	route.ForClient:        "",
	route.ForLogin:         "authenticator",
	route.ForAuthorization: "authorizer",
	route.ForRecheck:       "authorizer",
}

// details holds the x_ options of a call, which include the key of an outbox's record. The caller
// chooses them.
type details map[string]json.RawMessage

func detailsOf(call *route.HTTPCall) (details, error) {
	if call.Options.N == 0 {
		return nil, nil
	}

	entries, err := new(codec.Transcoder).TranscodePassthrough(nil, call.Serializer, wamp.JSON, call.Options)
	if err != nil {
		return nil, err
	}

	var d details
	err = json.Unmarshal(codec.ReplaceNaNWithNull(fmt.Appendf(nil, "{%s}", entries)), &d)
	maps.DeleteFunc(d, func(key string, _ json.RawMessage) bool { return !strings.HasPrefix(key, "x_") })
	return d, err
}

// traceHeader returns the caller's trace context, or "" unless it is valid.
func (d details) traceHeader() string {
	var value string
	option := d[wamp.OptionTraceparent]
	if option == nil || json.Unmarshal(option, &value) != nil || !traceparent.IsValid(value) {
		return ""
	}
	return value
}

// encodeCall returns the body for a call. SplitPayload validates the arguments, so they cannot add
// keys to the body.
func encodeCall(call *route.HTTPCall, d details) ([]byte, error) {
	payload := call.Payload
	if call.Serializer != wamp.JSON && payload.N > 0 {
		var err error
		payload.Raw, err = new(codec.Transcoder).TranscodePayload(nil, call.Serializer, wamp.JSON, payload)
		if err != nil {
			return nil, err
		}
	}

	args, kwargs := codec.SplitPayload(wamp.JSON, payload)
	if payload.N > 0 && !bytes.HasPrefix(bytes.TrimSpace(args), []byte("[")) {
		return nil, errors.New("they are not a list")
	}

	if nilIfEmpty(args) == nil {
		args = []byte("[]")
	}
	if nilIfEmpty(kwargs) == nil {
		kwargs = []byte("{}")
	}

	// The arguments bypass encoding/json, which would take ten times as long to validate them
	// again.
	head, headErr := encodeFields(requestHead{call.Realm, call.Procedure})
	tail, tailErr := encodeFields(requestTail{(*caller)(call.Caller), d, routerMarks[call.Purpose]})
	parts := [][]byte{
		[]byte("{"), head, []byte(`,"args":`), args, []byte(`,"kwargs":`), kwargs, []byte(","), tail, []byte("}"),
	}
	return bytes.Join(parts, nil), cmp.Or(headErr, tailErr)
}

// encodeFields returns a struct as a JSON object without its braces.
func encodeFields(v any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return nil, err
	}
	return text.Bytes()[len("{") : text.Len()-len("}\n")], nil
}

// nilIfEmpty returns nil for null, [] and {}. PHP does not distinguish the last two.
func nilIfEmpty(value []byte) []byte {
	switch string(bytes.TrimSpace(value)) {
	case "", "null", "[]", "{}":
		return nil
	}
	return value
}

// sign returns the value of the header webhook-signature.
func sign(keys [][]byte, id, timestamp string, body []byte) string {
	signatures := make([]string, len(keys))
	for i, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}

const responseFormAdvice = `; send {"args": [RESULT]} or {"error": URI}`

// decodeResponse parses a result or an error in the form that the HTTP bridge uses. It rejects
// other keys, so that the response of an unrelated route or a proxy does not pass for an empty
// result.
func decodeResponse(body []byte) (response route.HTTPResponse, err error) {
	if !bytes.HasPrefix(body, []byte(`{"`)) { // such a body has no byte order mark, and needs no copy
		body, err = textfile.ToUTF8(body)
	}
	if err != nil || !utf8.Valid(body) {
		return response, errors.New("the response is not a JSON object in UTF-8" + responseFormAdvice)
	}

	fields := splitObject(bytes.Trim(body, " \t\r\n"))
	if fields == nil {
		return response, errors.New("the response is not a JSON object" + responseFormAdvice)
	}

	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if key != "args" && key != "kwargs" && key != "error" {
			return response, fmt.Errorf("the response has the unknown key %.40q%s", key, responseFormAdvice)
		}
	}

	if uri := fields["error"]; uri != nil && string(uri) != "null" {
		err = json.Unmarshal(uri, &response.ErrorURI)
		if err != nil || len(response.ErrorURI) > wamp.MaxURIBytes ||
			!wamp.ValidURI([]byte(response.ErrorURI), wamp.Exact, false) {
			return response, errors.New("the error in the response is not a URI such as app.error.not_found")
		}
	}

	args := nilIfEmpty(fields["args"])
	kwargs := nilIfEmpty(fields["kwargs"])
	_, response.Payload, err = codec.JoinPayload(nil, wamp.JSON, args, kwargs)
	if err != nil {
		return response,
			errors.New("in the response, args is not a list, kwargs is not an object, or they are nested too deeply")
	}
	return response, nil
}

// splitObject returns the fields of a JSON object, which may alias text. It returns nil for any
// other text.
func splitObject(text []byte) map[string]json.RawMessage {
	var fields map[string]json.RawMessage
	if bytes.HasPrefix(text, []byte("{")) && codec.JSONValueLen(text) == len(text) {
		fields = map[string]json.RawMessage{}
		codec.EachDictEntry(wamp.JSON, text, func(key string, value []byte) { fields[key] = value })
	} else if json.Unmarshal(text, &fields) != nil { // it is slower, but also reads what is too deep for the codec
		return nil
	}
	return fields
}
