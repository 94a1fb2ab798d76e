package history

import (
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// FuzzHistory checks that the decoders and the response accept any input from another node.
func FuzzHistory(f *testing.F) {
	x := wire.AppendFrame(nil,
		&wire.Frame{Kind: wire.Publish, Realm: []byte("r"), URI: []byte("t"), ID: 7, Serializer: wamp.MsgPack})
	f.Add(AppendEvents(nil, []*topics.HistoryEvent{parseEvent(1, 0, string(x))}))
	f.Add(AppendName(nil, "r", &route.HistoryConfig{Topic: "t", Match: wamp.Prefix}))
	f.Fuzz(func(t *testing.T, b []byte) {
		events := ParseEvents(b)
		q := route.Query{Serializer: wamp.JSON, MaxBytes: 1 << 20}
		Respond(&q, &route.HistoryConfig{}, topics.MergeHistories(events, events)).Made()
		ParseName(b)
	})
}
