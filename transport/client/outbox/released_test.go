package outbox

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"reflect"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/transport/client"
)

// TestOutboxOfReleases opens a file that each release wrote. The JSON file lists the records that
// its Send accepted and that were not delivered. The first pending one has failed once. Never
// rewrite these files.
func TestOutboxOfReleases(t *testing.T) {
	for _, version := range []string{"0.4", "0.5"} {
		t.Run(version, func(t *testing.T) { deliversFixture(t, "testdata/release-"+version) })
	}
}

func deliversFixture(t *testing.T, name string) {
	type record struct {
		Key   string
		Value any
	}
	var want, got struct{ Rejected, Pending []record }
	must(0, json.Unmarshal(must(os.ReadFile(name+".json")), &want))
	path := newPath(t)
	must(0, os.WriteFile(path, must(os.ReadFile(name+".db")), 0o600))

	n := nodetest.Start(t, "--admin", "off", "--gossip", "off", "--workers", "1", "--listen", "ws://127.0.0.1:0/ws")
	c := dial(t, func(context.Context) (net.Conn, error) { return n.Dial() })
	received := make(chan record, 100)
	must(c.Register(patient(t), procedure, nil, func(_ context.Context, call *client.Invocation) (any, error) {
		r := record{Key: call.OutboxKey}
		err := call.Decode(&r.Value)
		received <- r
		return nil, err
	}))

	ordered := anonymous
	ordered.Ordered = true
	box := open(t, c, path, ordered)
	want.Pending = append(want.Pending, record{must(box.Send("new")), "new"})
	must(0, box.Flush(patient(t)))

	for len(received) > 0 {
		got.Pending = append(got.Pending, <-received)
	}
	for _, rejected := range must(box.Rejected()) {
		r := record{Key: rejected.Key}
		must(0, rejected.Decode(&r.Value))
		got.Rejected = append(got.Rejected, r)
		if rejected.Err.Error() != "kleeblatt.error.rejected: not a reading" {
			t.Errorf("the rejected record has the error %v, want the stored rejection", rejected.Err)
		}
	}

	if !reflect.DeepEqual(got, want) {
		t.Errorf("the released outbox had the records %.50v, want %.50v", got, want)
	}
}
