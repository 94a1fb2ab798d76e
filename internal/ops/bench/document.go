package bench

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// OrdersPayload returns a realistic application payload: one dictionary with an id and the rows of
// a table of orders. A row takes about 200 bytes of JSON. The id comes first, so that receivers can
// find the messageStamp that senders write into it.
func OrdersPayload(s wamp.Serializer, id string, rows int) codec.Payload {
	orders := make([]any, rows)
	for i := range orders {
		orders[i] = codec.Dict{
			{Key: "id", Value: fmt.Sprintf("%08x-0a1b-4c2d-9e3f-0a1b2c3d4e5f", uint32(i)*2654435761)},
			{Key: "status", Value: "shipped"},
			{Key: "customer", Value: codec.Dict{{Key: "name", Value: "Anna Weber"}, {Key: "city", Value: "Graz"}}},
			{Key: "total", Value: encodeFloat(s, 100.25+float64(i))},
			{Key: "currency", Value: "EUR"},
			{Key: "items", Value: 3},
			{Key: "express", Value: i%2 == 0},
			{Key: "updatedAt", Value: "2026-09-21T14:13:20.123Z"},
		}
	}

	document := codec.Dict{{Key: "id", Value: id}, {Key: "type", Value: "orders"}, {Key: "rows", Value: orders}}
	_, p := codec.AppendPayload(nil, s, []any{document}, nil)
	return p
}

func encodeFloat(s wamp.Serializer, f float64) codec.EncodedValue {
	switch s {
	case wamp.MsgPack:
		return binary.BigEndian.AppendUint64([]byte{0xcb}, math.Float64bits(f))
	case wamp.CBOR:
		return binary.BigEndian.AppendUint64([]byte{0xfb}, math.Float64bits(f))
	}
	return strconv.AppendFloat(nil, f, 'f', -1, 64)
}
