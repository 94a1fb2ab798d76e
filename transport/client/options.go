package client

import (
	"bytes"

	engine "kleeblatt/internal/client"
)

// Custom holds custom options, whose names start with "x_". Values are encoded as in [Args].
//
// The router passes the custom options of a publication or call on to the receivers, up to 8 KiB
// per message. Use them for metadata such as a trace context:
//
//	c.Call(ctx, "com.example.add", &client.CallOptions{Custom: &client.Custom{"x_traceparent": parent}}, 2, 3)
//
// Only the router and its authorizer see those of a subscription or registration. A request fails
// if it names an option that the client sets itself, such as x_once or x_keep.
//
// Received values have the types that [Values.Decode] stores in an any. The option structs refer to
// a Custom by pointer, so that they stay comparable.
type Custom map[string]any

// toEngineOptions returns the options in the form that internal/client encodes. c may be nil.
func (c *Custom) toEngineOptions() map[string]any {
	if c == nil {
		return nil
	}
	options := make(map[string]any, len(*c))
	for name, v := range *c {
		options[name] = wrapByteSlice(v)
	}
	return options
}

// decodeCustomOptions decodes the custom options of an event or invocation. It returns nil if there
// are none.
func decodeCustomOptions(p engine.PassedOptions) Custom {
	encoded := p.Custom()
	if encoded == nil {
		return nil
	}
	c := make(Custom, len(encoded))
	for name, text := range encoded {
		// Each record of an outbox has a key. encoding/json would make the stack of every handler's
		// goroutine grow.
		if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' && bytes.IndexByte(text, '\\') < 0 {
			c[name] = string(text[1 : len(text)-1])
			continue
		}
		var v any
		if unmarshalWithBinary(text, &v) == nil {
			c[name] = v
		}
	}
	return c
}
