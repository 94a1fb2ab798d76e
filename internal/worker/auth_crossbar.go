package worker

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file builds the arguments and reads the results of authenticators in realms that are like
// Crossbar.

// crossbarAuthenticatorArgs is like authenticatorArgs, but includes every key that Crossbar sends.
// Missing values are null.
func crossbarAuthenticatorArgs(q *auth.Callout, s wamp.Serializer) []any {
	a := q.Attempt
	method := q.Method
	if method == auth.MethodScram {
		method = auth.MethodScramShort
	}
	var given any
	if len(a.Given) > 0 {
		given = codec.EncodedValue(a.Given)
	}

	details := codec.Dict{
		{Key: "authmethod", Value: method}, {Key: "session", Value: a.Session},
		{Key: "authid", Value: textOrNull(q.AuthID)}, {Key: "authrole", Value: textOrNull(a.AuthRole)},
		{Key: "authextra", Value: given},
		{Key: "transport", Value: crossbarConnectionDetails(&a.Channel, s, a.Headers)},
	}
	if q.Method == auth.MethodTicket {
		details = append(details, codec.DictEntry{Key: "ticket", Value: textOrNull(string(q.Ticket))})
	}
	return []any{textOrNull(a.Realm), textOrNull(q.AuthID), details}
}

func textOrNull(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// crossbarConnectionDetails is like connectionDetails, but includes every key that Crossbar sends,
// because programs read them without checking that they exist. headers are HTTP header lines, or ""
// to omit them.
func crossbarConnectionDetails(c *auth.Channel, s wamp.Serializer, headers string) codec.Dict {
	d := connectionDetails(c, s)
	if headers != "" {
		d = append(d, codec.DictEntry{Key: "http_headers_received", Value: parseHeaders(headers)})
	}

	for _, key := range []string{
		"peer", "channel_type", "channel_framing", "channel_serializer", "is_secure",
		"own", "own_pid", "own_tid", "own_fd", "channel_id", "peer_cert", "websocket_protocol",
		"websocket_extensions_in_use", "http_headers_received", "http_headers_sent", "http_cbtid",
	} {
		if !slices.ContainsFunc(d, func(p codec.DictEntry) bool { return p.Key == key }) {
			d = append(d, codec.DictEntry{Key: key})
		}
	}
	return append(d, codec.DictEntry{Key: "is_server", Value: true})
}

// parseHeaders converts HTTP header lines to a dict as Crossbar does: the text is read as ISO
// 8859-1, names are in lower case, and the values of a repeated name are joined with commas.
func parseHeaders(lines string) (d codec.Dict) {
	var text strings.Builder
	for i := range len(lines) {
		text.WriteRune(rune(lines[i]))
	}

	values := map[string][]string{}
	for line := range strings.Lines(text.String()) {
		name, value, isHeader := strings.Cut(line, ":")
		if !isHeader {
			continue
		}
		name = strings.ToLower(strings.Trim(name, " \t"))
		if values[name] == nil {
			d = append(d, codec.DictEntry{Key: name})
		}
		values[name] = append(values[name], strings.Trim(value, " \t\r\n"))
	}

	for i := range d {
		d[i].Value = strings.Join(values[d[i].Key], ", ")
	}
	return d
}

// maxResultExtraBytes limits the extra that an authenticator returns, in MessagePack, because the
// session keeps it.
const maxResultExtraBytes = 16 << 10

// readCrossbarResult adds to v the parts of an authenticator's dict that only realms like Crossbar
// use. It returns the authextra for the WELCOME of a client with the serializer s.
func readCrossbarResult(
	t *codec.Transcoder,
	r *calloutResult,
	v *auth.UserInfo,
	s wamp.Serializer,
) (welcomeExtra codec.Dict, err error) {
	result, _ := r.args[0].(codec.Dict)
	for _, p := range result {
		_, isDict := p.Value.(codec.Dict)
		switch {
		case p.Key == "realm": // Crossbar refuses the login if the realm is null
			v.HasRealm = true
		case p.Key == "extra" && p.Value != nil && !isDict:
			return nil, errors.New("its extra must be a dict")
		}
	}

	var entries codec.Dict
	codec.EachDictEntry(r.serializer, r.extra, func(key string, value []byte) {
		if !auth.IsRouterExtraKey(key) {
			entries = append(entries, codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
		}
	})
	if entries == nil {
		return nil, nil
	}

	stored, err := transcodeValue(t, r.serializer, wamp.MsgPack, entries)
	if err != nil {
		return nil, fmt.Errorf("its extra cannot be converted: %w", err)
	}
	if len(stored) > maxResultExtraBytes {
		return nil, fmt.Errorf("its extra has %d bytes in MessagePack, but the limit is 16 KiB", len(stored))
	}

	forClient, err := transcodeValue(t, r.serializer, s, entries)
	if err != nil {
		return nil, fmt.Errorf("its extra cannot be converted to %v: %w", s, err)
	}

	codec.EachDictEntry(s, forClient, func(key string, value []byte) {
		welcomeExtra = append(welcomeExtra, codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
	})
	v.Extra = string(stored)
	return welcomeExtra, nil
}

// encodedExtra returns a copy of the encoded extra in an authenticator's result, or nil if it has
// none.
func encodedExtra(s wamp.Serializer, p codec.Payload, args []any) (extra []byte) {
	if len(args) != 1 {
		return nil
	}
	result, _ := args[0].(codec.Dict)
	if !slices.ContainsFunc(result, func(p codec.DictEntry) bool { return p.Key == "extra" }) {
		return nil
	}

	codec.EachDictEntry(s, codec.EncodedArguments(s, p)[0], func(key string, value []byte) {
		if key == "extra" {
			extra = slices.Clone(value)
		}
	})
	return extra
}

// transcodeValue encodes a value for the serializer named by to. Its encoded parts must use the one
// named by from.
func transcodeValue(t *codec.Transcoder, from, to wamp.Serializer, value any) ([]byte, error) {
	_, p := codec.AppendPayload(nil, from, []any{value}, nil)
	b, err := t.TranscodePayload(nil, from, to, p)
	if err != nil {
		return nil, err
	}
	return codec.EncodedArguments(to, codec.Payload{N: 1, Raw: b})[0], nil
}
