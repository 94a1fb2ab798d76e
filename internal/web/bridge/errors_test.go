package bridge

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"kleeblatt/internal/wamp"
)

func TestUnclassifiedErrorHasAnUnknownOutcome(t *testing.T) {
	status, uri, _ := classifyError(errors.New("something new"))
	if status != http.StatusBadGateway || uri != wamp.ErrNetworkFailure {
		t.Errorf("got %d %s, want 502 %s", status, uri, wamp.ErrNetworkFailure)
	}
}

func TestRequestWithoutASessionMayBeRepeated(t *testing.T) {
	for name, dial := range map[string]func(Client) (net.Conn, error){
		"the node refuses the connection": func(Client) (net.Conn, error) { return nil, errors.New("refused") },
		"the node closes it during the login": func(Client) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				readFull(theirs, make([]byte, 4))
				theirs.Write([]byte{0x7f, 0xf1, 0, 0})
				readFrame(theirs)
			}()
			return ours, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBridge(t, Config{}, 0, func(t *testing.T, h *harness) {
				h.sessionOpener.dial = dial

				w := h.send("ann", "/call?realm=acme", `{"procedure":"a.b"}`)
				expect(t, w, http.StatusServiceUnavailable, "cannot open a session")
				if w.Header().Get("Retry-After") == "" {
					t.Error("the response has no Retry-After")
				}
			})
		})
	}
}

func TestCanceledRequestMayBeRepeatedOnlyIfItWasNotSent(t *testing.T) {
	withBridge(t, Config{}, 0, func(t *testing.T, h *harness) {
		var cancel context.CancelFunc
		h.ctx, cancel = context.WithCancel(h.ctx)

		const token = "Bearer slow.1"
		h.send("", "/call?realm=acme", `{"procedure":"a.b"}`, "Authorization", token)
		awaitsLogin := h.send("", "/call?realm=acme", `{"procedure":"a.b"}`, "Authorization", token)
		awaitsResult := h.send("ann", "/call?realm=acme", `{"procedure":"slow"}`)
		inArray := h.send("ann", "/publish?realm=acme", `[{"topic":"slow"}]`)

		cancel()
		synctest.Wait()

		expect(t, awaitsLogin, http.StatusServiceUnavailable, "send it again")
		expect(t, awaitsResult, http.StatusBadGateway, "may have been processed")
		expect(t, inArray, http.StatusOK, wamp.ErrNetworkFailure)
	})
}
