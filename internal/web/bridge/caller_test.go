package bridge

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
)

// A client may repeat only the publications that the router has never received.
func TestInterruptedArrayReportsWhatWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c := newCaller(&sessionConn{Conn: pipe.New(near, nil), maxMessageBytes: 1 << 20}, pool.New(0, pool.FullError{}))
		defer c.Close()
		o, err := parseOperation([]byte("["+strings.Repeat(`{"topic":"a.b"},`, 999)+"{}]"), publishPath, "", false)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), defaultCallTimeout/2)
		defer cancel()
		received := 0
		go func() {
			router := pipe.New(far, nil)
			for _, err := router.NextMessageSize(); err == nil; _, err = router.NextMessageSize() {
				received++
				if received == 1 {
					router.Write(nil, []byte("[17,1,7]"))
					<-ctx.Done()
					synctest.Wait()
				}
			}
		}()
		out, _ := o.execute(ctx, c, func() {})
		synctest.Wait()
		var results []struct{ Error string }
		if err := json.Unmarshal(slices.Concat(out.bodyParts...), &results); err != nil || len(results) != 1000 ||
			received == 999 {
			t.Fatalf("%d results for %d sent publications: %v", len(results), received, err)
		}
		want := slices.Concat([]string{""}, slices.Repeat([]string{wamp.ErrTimeout}, received-1),
			slices.Repeat([]string{wamp.ErrUnavailable}, 999-received), []string{wamp.ErrInvalidArgument})
		for i, r := range results {
			if r.Error != want[i] {
				t.Fatalf("publication %d: got %q, want %q", i, r.Error, want[i])
			}
		}
	})
}
