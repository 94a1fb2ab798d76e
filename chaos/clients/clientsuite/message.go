package clientsuite

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// messageTypes holds the numbers of the WAMP messages as float64, like all numbers in scenarios and
// transcripts.
var messageTypes = map[string]float64{
	"HELLO": 1, "WELCOME": 2, "ABORT": 3, "CHALLENGE": 4, "AUTHENTICATE": 5, "GOODBYE": 6, "ERROR": 8,
	"PUBLISH": 16, "PUBLISHED": 17, "SUBSCRIBE": 32, "SUBSCRIBED": 33, "UNSUBSCRIBE": 34, "UNSUBSCRIBED": 35,
	"EVENT": 36,
	"CALL":  48, "CANCEL": 49, "RESULT": 50, "REGISTER": 64, "REGISTERED": 65, "UNREGISTER": 66, "UNREGISTERED": 67,
	"INVOCATION": 68, "INTERRUPT": 69, "YIELD": 70,
}

// messageNames is the inverse of messageTypes.
var messageNames = func() map[float64]string {
	names := map[float64]string{}
	for name, code := range messageTypes {
		names[code] = name
	}
	return names
}()

// batchedSubprotocol puts several MessagePack messages into one WebSocket message, each after its
// length.
const batchedSubprotocol = "wamp.2.msgpack.x_batched"

// subprotocols maps the WebSocket subprotocols to their serializers.
var subprotocols = map[string]wamp.Serializer{
	"wamp.2.json":      wamp.JSON,
	"wamp.2.msgpack":   wamp.MsgPack,
	"wamp.2.cbor":      wamp.CBOR,
	batchedSubprotocol: wamp.MsgPack,
}

// A message is a decoded WAMP message. Its values have the types that encoding/json uses.
type message []any

func newMessage(name string, elements ...any) message {
	return append(message{messageTypes[name]}, elements...)
}

// at returns element i, or nil if the message is shorter.
func (m message) at(i int) any {
	if i >= len(m) {
		return nil
	}
	return m[i]
}

// typeName returns the name of the message's type, or "" if it has none.
func (m message) typeName() string {
	code, _ := m.at(0).(float64)
	return messageNames[code]
}

func (m message) isRequest() bool {
	switch m.typeName() {
	case "PUBLISH", "SUBSCRIBE", "UNSUBSCRIBE", "CALL", "REGISTER", "UNREGISTER":
		return true
	}
	return false
}

// respondedRequestID returns the id of the request that the message is a response to, or nil.
func (m message) respondedRequestID() any {
	switch m.typeName() {
	case "ERROR":
		return m.at(2)
	case "PUBLISHED", "SUBSCRIBED", "UNSUBSCRIBED", "RESULT", "REGISTERED", "UNREGISTERED":
		return m.at(1)
	}
	return nil
}

// binaryValueKey is the key of the dictionary that stands for a binary value. Its value is the
// length.
const binaryValueKey = "$bytes"

// binaryPrefix precedes the base64 encoding of a binary value in JSON.
const binaryPrefix = "\x00"

// decodeMessage returns an empty message if data is invalid. It keeps only the length of binary
// values.
func decodeMessage(s wamp.Serializer, data []byte) message {
	text, err := codec.ToJSON(nil, s, data)
	var list []any
	if err != nil || json.Unmarshal(text, &list) != nil {
		return nil
	}
	return transformValues(list, func(v any) (any, bool) {
		text, _ := v.(string)
		encoded, ok := strings.CutPrefix(text, binaryPrefix)
		if !ok {
			return nil, false
		}
		size := base64.RawStdEncoding.DecodedLen(len(strings.TrimRight(encoded, "=")))
		return map[string]any{binaryValueKey: float64(size)}, true
	}).([]any)
}

func (m message) encode(s wamp.Serializer) ([]byte, error) {
	text, err := json.Marshal(transformValues([]any(m), func(v any) (any, bool) {
		dict, _ := v.(map[string]any)
		size, ok := dict[binaryValueKey].(float64)
		if !ok {
			return nil, false
		}
		return binaryPrefix + base64.StdEncoding.EncodeToString(SampleBytes(int(size))), true
	}))
	if err != nil || s == wamp.JSON {
		return text, err
	}
	return codec.FromJSON(nil, s, text)
}

// SampleBytes returns the binary value that {"$bytes": n} stands for in the adapter protocol.
func SampleBytes(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i % 251)
	}
	return b
}

// formatValues returns values as a scenario would write them.
func formatValues(values []any) string {
	text := ""
	for i, v := range values {
		if name := message(values).typeName(); i == 0 && name != "" {
			text += " " + name
			continue
		}
		encoded, err := json.Marshal(v)
		if err != nil {
			encoded = fmt.Append(nil, v)
		}
		text += fmt.Sprintf(" %.400s", encoded)
	}
	return text
}
