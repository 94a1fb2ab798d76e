package tail

import (
	"regexp"
	"strings"

	"kleeblatt/internal/wamp"
)

// The router writes its error texts for the client that has sent the request, so they can quote its
// arguments. The viewer's node removes those.

type redactor struct{ payloadPath, syntaxDetails, quotation, literal *regexp.Regexp }

func newRedactor() redactor {
	return redactor{
		// The path in a codec.TranscodeError, which has the payload's keys.
		payloadPath: regexp.MustCompile(`(?s)(transcoded from \S+ to \S+ (?:kw)?args)\[(?:.*\]|.*)`),
		// The details of a codec.SyntaxError, which have keys and values.
		syntaxDetails: regexp.MustCompile(`(?s)(malformed [A-Z]+): .*`),
		// A quoted string, which truncation may have left open, and a preceding word that marks it
		// as a name.
		quotation: regexp.MustCompile(`(?:\b(?:call|realm|topic) )?"(?:[^"\\]|\\.)*"?…?`),
		// The numbers and booleans that the errors of meta procedures repeat.
		literal: regexp.MustCompile(`( is |\(|session |subscription |registration )(?:\d+|true|false)\b`),
	}
}

// textOf returns a record's text without the parts of payloads that the viewer must not see. No
// viewer may see the arguments of meta procedures, because they can be credentials.
func (r *redactor) textOf(record *Record, showsPayloads bool) string {
	if record.Error == "" {
		return record.Text
	}

	text := record.Text
	isMetaCall := (record.Kind == Call || record.Action == "call") && wamp.IsReservedURI(wamp.UnsafeBytes(record.URI))
	if isMetaCall || !showsPayloads {
		text = r.payloadPath.ReplaceAllString(text, "$1[…]")
		text = r.syntaxDetails.ReplaceAllString(text, "$1: its payload cannot be forwarded")
	}

	if !isMetaCall {
		return text
	}

	text = r.quotation.ReplaceAllStringFunc(text, func(match string) string {
		if strings.HasPrefix(match, `"`) {
			return `"…"`
		}
		return match
	})
	return r.literal.ReplaceAllString(text, "$1…")
}
