package bridge

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"kleeblatt/internal/base/textfile"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxReportedKeys is how many of a request's ignored keys are reported.
const maxReportedKeys = 16

var errNotUTF8 = badRequest("the request body is not valid UTF-8; encode the JSON as UTF-8")

// requestParser converts the body of a POST request to WAMP messages.
type requestParser struct {
	reader      jsonReader
	msgType     wamp.MessageType
	uriKey      string // "topic" or "procedure"
	isBatch     bool
	traceparent jsonField // the option for the traceparent header, if there is one
	// hasUnlimitedCalls lets a call last until its HTTP client disconnects.
	hasUnlimitedCalls bool

	// The elements of an array reuse these fields.
	options      optionList // those of the current request
	scratch      []byte
	routerParser *codec.Parser
}

// request is one publication or call. Its values are encoded, and reference the body.
type request struct {
	uri, args, kwargs, options []byte
	unknownKeys                []string // the first maxReportedKeys
}

// parseOperation parses the body of a POST request. traceparent may be empty.
func parseOperation(body []byte, path, traceparent string, hasUnlimitedCalls bool) (*operation, error) {
	p := requestParser{
		reader:      jsonReader{unread: body},
		msgType:     wamp.Call,
		uriKey:      "procedure",
		traceparent: traceparentOption(traceparent),

		hasUnlimitedCalls: hasUnlimitedCalls,
	}
	if path == publishPath {
		p.msgType = wamp.Publish
		p.uriKey = "topic"
		p.isBatch = p.reader.peek() == '['
	}

	if o, err := p.readBody(); !p.reader.hasFailed {
		return o, err
	}

	// Decoding copies the body, so it waits for the failure that a byte order mark causes.
	body, err := textfile.ToUTF8(body)
	if err != nil {
		return nil, errNotUTF8
	}
	p.reader = jsonReader{unread: body}
	p.isBatch = path == publishPath && p.reader.peek() == '['

	// Like the router, replace NaN only after a failure. encoding/json describes any remaining
	// syntax error.
	body = codec.ReplaceNaNWithNull(body)
	switch err := json.Unmarshal(body, new(json.RawMessage)); {
	case !p.isBatch && !utf8.Valid(body):
		return nil, errNotUTF8
	case err != nil && p.isBatch:
		return nil, badRequestQuoting("the request body is not valid JSON", ": "+err.Error())
	case err != nil:
		return nil, badRequestQuoting("the request body must be a JSON object", ": "+err.Error())
	}

	p.reader = jsonReader{unread: body, isWellFormed: true}
	return p.readBody()
}

// readBody reads the whole body. Its results have no meaning if the reader has failed.
func (p *requestParser) readBody() (*operation, error) {
	defer p.reader.expectEnd()
	o := &operation{msgType: p.msgType, isBatch: p.isBatch, timeout: defaultCallTimeout}
	if p.isBatch {
		return o, p.readBatch(o)
	}

	text, err := p.readMessage(o)
	o.messages = []message{{bytesAfterRequestID: text}}
	return o, err
}

// readMessage reads one request, and returns the bytes of its message after the request id. It sets
// the timeout and the ignored keys of o.
func (p *requestParser) readMessage(o *operation) ([]byte, error) {
	var q request
	if err := p.readRequest(&q); err != nil || p.reader.hasFailed {
		return nil, err
	}

	if err := p.checkShape(&q); err != nil {
		return nil, err
	}
	if err := p.checkSupported(&q); err != nil {
		return nil, err
	}
	if err := p.checkUnknownKeys(&q, o); err != nil {
		return nil, err
	}

	p.addTraceparent(&q)
	if p.msgType == wamp.Publish {
		if err := p.options.checkEligibleLists(); err != nil {
			return nil, err
		}
		p.options.set(acknowledgeOption)
		p.options.requireRetention()
	} else {
		timeout, err := p.options.limitCallTimeout(p.hasUnlimitedCalls)
		if err != nil {
			return nil, err
		}

		o.timeout = timeout
		if timeout != 0 {
			o.timeout += time.Second // so that the client gets the router's more specific timeout error
		}
	}

	p.scratch = p.options.appendJSON(slices.Grow(p.scratch[:0], 64))
	text := make([]byte, 0, len(p.scratch)+len(q.uri)+len(q.args)+len(q.kwargs)+len(",,[],]"))
	return q.appendURIAndPayload(append(text, p.scratch...)), nil
}

// readRequest reads {"topic" or "procedure", "args", "kwargs", "options"} into q and p.options.
func (p *requestParser) readRequest(q *request) (err error) {
	r := &p.reader
	r.sawRefusedValue = false
	start := r.unread
	if r.peek() == '{' {
		r.readObject(func(f jsonField) { err = cmp.Or(err, p.setField(q, f)) })
	} else if v := r.readValue(); !isAbsent(v) {
		err = badRequest("the request body must be a JSON object, not " + jsonTypeName(v[0]))
	}

	if r.sawRefusedValue && !utf8.Valid(start[:len(start)-len(r.unread)]) {
		return errNotUTF8
	}

	p.options = p.options[:0]
	if err != nil || isEmpty(q.options) {
		return err
	}
	if q.options[0] != '{' {
		return badRequestQuoting("options must be an object", ", not "+excerptForError(q.options))
	}

	options := jsonReader{unread: q.options, isWellFormed: true}
	options.readObject(p.options.set)
	return nil
}

var requestKeys = []string{"topic", "args", "kwargs", "options", "procedure"}

// setField stores a field in q. The last of several equal keys wins. Case matters only in an array.
func (p *requestParser) setField(q *request, f jsonField) error {
	key := f.key
	isKnown := true
	if i := slices.IndexFunc(requestKeys, func(k string) bool { return strings.EqualFold(k, key) }); i >= 0 {
		key = requestKeys[i]
	}

	switch key {
	case p.uriKey:
		q.uri = f.value
	case "args":
		q.args = f.value
	case "kwargs":
		q.kwargs = f.value
	case "options":
		q.options = f.value
	default:
		isKnown = false
	}

	if (!isKnown || (p.isBatch && key != f.key)) && len(q.unknownKeys) < maxReportedKeys {
		q.unknownKeys = append(q.unknownKeys, excerptForError([]byte(f.key)))
	}

	if (key == "topic" || key == "procedure") && f.value[0] != '"' && !isAbsent(f.value) {
		return badRequest(key + " must be a string")
	}
	if !isKnown {
		return p.checkIgnoredField("", f)
	}
	return nil
}

func (p *requestParser) checkShape(q *request) error {
	switch {
	case isAbsent(q.uri):
		return badRequest("the request body has no " + p.uriKey + `; send {"` + p.uriKey +
			`": "com.example.name", "args": [1]}`)
	case !isEmpty(q.args) && q.args[0] != '[':
		return badRequestQuoting("args must be a list", ", not "+excerptForError(q.args))
	case !isEmpty(q.kwargs) && q.kwargs[0] != '{':
		return badRequestQuoting("kwargs must be an object", ", not "+excerptForError(q.kwargs))
	}
	return nil
}

// sessionChangingProcedures are the meta procedures that change the caller's session. The bridge
// rejects them, because later requests with the same credentials would inherit the change. A token
// renewal would even let the old token outlive its expiry and revocation.
var sessionChangingProcedures = []string{
	wamp.ProcedureRenew, wamp.ProcedureResume, wamp.ProcedureAddTestament, wamp.ProcedureFlushTestaments,
}

// checkSupported rejects requests that would end or change the shared session: a message that the
// router cannot parse, a feature that the session has not announced, and the
// sessionChangingProcedures.
func (p *requestParser) checkSupported(q *request) error {
	if err := p.options.checkFeatures(); err != nil {
		return err
	}

	if uri := unquote(q.uri); p.msgType == wamp.Call && slices.Contains(sessionChangingProcedures, uri) {
		remedy := "use a WebSocket connection"
		if uri == wamp.ProcedureRenew {
			remedy = "send the new token in the Authorization header"
		}
		return httpError{
			http.StatusNotImplemented,
			"the HTTP bridge does not support " + uri + ", because requests share their session; " + remedy,
		}
	}

	switch {
	case p.reader.sawRefusedValue:
		return p.checkWithRouterParser(q)
	case len(p.options) > 0: // the codec has already accepted the payload
		return p.checkWithRouterParser(&request{uri: q.uri})
	}
	return nil
}

// checkWithRouterParser returns an error unless even a strict realm can parse the message of q and
// p.options.
func (p *requestParser) checkWithRouterParser(q *request) error {
	if p.routerParser == nil {
		p.routerParser = new(codec.Parser)
	}

	p.scratch = q.appendURIAndPayload(p.options.appendJSON(appendMessageHead(p.scratch[:0], p.msgType, 1)))
	var m codec.Message
	err := p.routerParser.Parse(wamp.JSON, p.scratch, &m)
	if err == nil {
		err = p.routerParser.CheckStrict(p.msgType)
	}

	if err != nil {
		return badRequestQuoting("the request cannot be converted to a WAMP message", ": "+err.Error())
	}
	return nil
}

// checkUnknownKeys returns an error if a key or option that has no effect must not be ignored.
// Otherwise it lists the first ones in o.
func (p *requestParser) checkUnknownKeys(q *request, o *operation) error {
	if p.isBatch {
		return p.checkAllKeysKnown(q)
	}

	o.ignoredKeys = q.unknownKeys
	for _, f := range p.options {
		if codec.IsOption(p.msgType, f.key) {
			continue
		}
		if err := p.checkIgnoredField("options.", f); err != nil {
			return err
		}
		if len(o.ignoredKeys) < maxReportedKeys {
			o.ignoredKeys = append(o.ignoredKeys, "options."+excerptForError([]byte(f.key)))
		}
	}

	slices.Sort(o.ignoredKeys)
	if len(o.ignoredKeys) > 0 {
		o.uri = strings.Clone(unquote(q.uri))
	}
	return nil
}

// appendURIAndPayload appends the part of the message that follows the options.
func (r *request) appendURIAndPayload(dst []byte) []byte {
	dst = append(append(dst, ','), r.uri...)
	if !isEmpty(r.args) {
		dst = append(append(dst, ','), r.args...)
	} else if !isEmpty(r.kwargs) {
		dst = append(dst, ",[]"...)
	}
	if !isEmpty(r.kwargs) {
		dst = append(append(dst, ','), r.kwargs...)
	}

	return append(dst, ']')
}
