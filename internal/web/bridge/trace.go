package bridge

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"kleeblatt/internal/wamp"
)

// traceparentSyntax matches the version, trace ID, parent ID and flags of W3C Trace Context, and the fields that a later
// version may append.
var traceparentSyntax = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}(-[!-~]{0,200})?$`)

// traceparentOf returns the traceparent header, or "" if it is missing, repeated or invalid. The specification requires
// ignoring such a header rather than failing the request.
func traceparentOf(h http.Header) string {
	values := h.Values("Traceparent")
	if len(values) != 1 {
		return ""
	}
	m := traceparentSyntax.FindStringSubmatch(values[0])
	if m == nil {
		return ""
	}
	version, trace, parent, rest := m[1], m[2], m[3], m[4]
	if version == "ff" || version == "00" && rest != "" || strings.Trim(trace, "0") == "" || strings.Trim(parent, "0") == "" {
		return ""
	}
	return values[0]
}

// traceparentOption returns the option x_traceparent for a header, or the zero value for "".
func traceparentOption(header string) jsonField {
	if header == "" {
		return jsonField{}
	}
	return newOption(wamp.OptionTraceparent, strconv.Quote(header)) // Go and JSON quote printable ASCII alike
}

// addTraceparent adds the option for the traceparent header. It does nothing if the request body has set the option, or
// if adding it would make the options invalid, for example too large.
func (p *requestParser) addTraceparent(q *request) {
	if p.traceparent.value == nil || !isAbsent(p.options.get(wamp.OptionTraceparent)) {
		return
	}
	p.options.set(p.traceparent)
	if len(p.options) > 1 && p.checkSupported(q) != nil {
		p.options.remove(wamp.OptionTraceparent)
	}
}
