package transport

import (
	"net/http/httptest"
	"testing"
)

func TestMountCountsByAddressOnlyWithExplicitLimit(t *testing.T) {
	for limit, wantCounted := range map[int]bool{0: false, -1: false, DefaultConnectionsPerAddressMax: true} {
		s, err := New(Config{
			Loops: 1, NewHandler: func(int, Loop) Handler {
				return nil
			}, Limits: Limits{ConnectionsPerAddressMax: limit},
		})
		if err != nil {
			t.Fatalf("create a server: %v", err)
		}
		t.Cleanup(func() { s.Stop(t.Context()) })

		key := (&mount{server: s}).addressKeyOf(httptest.NewRequest("GET", "/", nil))

		if isCounted := key != 0; isCounted != wantCounted {
			t.Errorf("with the limit %d, a page is counted: %v, want %v", limit, isCounted, wantCounted)
		}
	}
}
