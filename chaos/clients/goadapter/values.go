package goadapter

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/big"
	"strings"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/transport/client"
	"kleeblatt/transport/client/outbox"
)

// importValue replaces the tagged values of the adapter protocol with Go values.
func importValue(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = importValue(v[i])
		}
	case map[string]any:
		if size, ok := v["$bytes"].(float64); ok {
			return client.Bytes(clientsuite.SampleBytes(int(size)))
		}
		if digits, ok := v["$int"].(string); ok {
			return json.Number(digits)
		}
		if v["$unencodable"] == true {
			return make(chan int)
		}
		for key := range v {
			v[key] = importValue(v[key])
		}
	}
	return v
}

// importPayload returns a command's args and kwargs as an argument list.
func importPayload(c *command) []any {
	importValue(c.Args)
	if len(c.Kwargs) == 0 {
		return c.Args
	}
	importValue(c.Kwargs)
	return append(c.Args, client.Keywords(c.Kwargs))
}

// exportPayload returns the fields args and kwargs.
func exportPayload(v client.Values) fields {
	args, kwargs, err := v.JSON()
	if err != nil {
		return fields{"args": []any{err.Error()}}
	}
	return fields{"args": exportJSON(args), "kwargs": exportJSON(kwargs)}
}

// exportFirstArg returns the first argument, or nil.
func exportFirstArg(v client.Values) any {
	args, _ := exportPayload(v)["args"].([]any)
	if len(args) == 0 {
		return nil
	}
	return args[0]
}

func exportJSON(text []byte) (v any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	decoder.Decode(&v)
	return exportValue(v)
}

// exportValue replaces binary values and large integers with the tagged values of the adapter
// protocol.
func exportValue(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = exportValue(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = exportValue(v[key])
		}
	case json.Number:
		n, isInteger := new(big.Int).SetString(v.String(), 10)
		if isInteger && n.CmpAbs(big.NewInt(1<<53)) > 0 {
			return fields{"$int": v.String()}
		}
	case string:
		if encoded, isBinary := strings.CutPrefix(v, "\x00"); isBinary {
			return exportBytes(encoded)
		}
	}
	return v
}

func exportBytes(encoded string) fields {
	b, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || !bytes.Equal(b, clientsuite.SampleBytes(len(b))) {
		return fields{"$bytes": -1}
	}
	return fields{"$bytes": float64(len(b))} // the type that importValue reads
}

const signedOutURI = "kleeblatt.error.signed_out"

// errorURIs lists the URIs for the errors that the client reports as Go values.
var errorURIs = []struct {
	err error
	uri string
}{
	{client.ErrSignedOut, signedOutURI},
	{client.ErrUserChanged, "kleeblatt.error.user_changed"},
	{client.ErrInvalidRequest, "wamp.error.invalid_argument"},
	{client.ErrLost, "kleeblatt.error.may_have_run"},
	{client.ErrClosed, "kleeblatt.error.closed"},
	{client.ErrTooLarge, "wamp.error.payload_size_exceeded"},
	{client.ErrQueueFull, "wamp.error.unavailable"},
	{outbox.ErrFull, "kleeblatt.error.outbox_full"},
	{context.DeadlineExceeded, "wamp.error.timeout"},
	{context.Canceled, "wamp.error.canceled"},
}

func describeError(err error) fields {
	description := fields{"uri": "adapter.error"}
	var wampError *client.Error
	if errors.As(err, &wampError) {
		description = exportPayload(wampError.Values)
		description["uri"] = wampError.URI
	}
	description["message"] = err.Error()
	if wampError != nil && !errors.Is(err, context.Canceled) { // a canceled request also wraps its last refusal
		return description
	}
	for _, known := range errorURIs {
		if errors.Is(err, known.err) {
			description["uri"] = known.uri
			break
		}
	}
	return description
}
