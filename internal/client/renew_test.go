package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// renewingRouter serves one session whose tokens are valid for a lifetime; 0 stands for a router
// without renewal. It refuses the token "bad", and passes every token of a renewal to renewed.
func renewingRouter(conn net.Conn, lifetime time.Duration, renewed func(token string)) {
	defer conn.Close()
	in := bufio.NewReader(conn)
	head := make([]byte, 4)
	io.ReadFull(in, head)
	conn.Write([]byte{0x7F, 0xF0 | head[1]&0x0F, 0, 0})
	send := func(format string, a ...any) {
		conn.Write(appendRawSocketFrame(nil, rawMessageFrame, fmt.Appendf(nil, format, a...)))
	}
	for {
		if _, err := io.ReadFull(in, head); err != nil {
			return
		}
		body := make([]byte, int(head[2])<<8|int(head[3]))
		io.ReadFull(in, body)
		var m []any
		json.Unmarshal(body, &m)
		switch wamp.MessageType(m[0].(float64)) {
		case wamp.Hello:
			if lifetime == 0 {
				send(`[2,7,{"roles":{}}]`)
			} else {
				send(`[2,7,{"x_expires_in":%d,"roles":{}}]`, lifetime.Milliseconds())
			}
		case wamp.Call:
			token := m[4].([]any)[0].(string)
			renewed(token)
			if token == "bad" {
				send(`[8,48,%v,{},%q]`, m[1], wamp.ErrAuthenticationDenied)
			} else {
				send(`[50,%v,{},[{"expires_in":%d}]]`, m[1], lifetime.Milliseconds())
			}
		case wamp.Goodbye:
			send(`[6,{},"wamp.close.goodbye_and_out"]`)
		}
	}
}

// TestRenewal runs in virtual time. The token function returns its results in order, and then
// repeats the last one.
func TestRenewal(t *testing.T) {
	for _, x := range []struct {
		name              string
		lifetime, observe time.Duration
		results, renewals []string
		calls, failures   int
	}{
		{
			"a minute ahead", time.Hour, 119*time.Minute - time.Second, []string{"a", "b", "c"},
			[]string{"59m0s b", "1h58m0s c"}, 3, 0,
		},
		{
			"short-lived token", 2 * time.Second, 2500 * time.Millisecond, []string{"a", "b", "c"},
			[]string{"1s b", "2s c"}, 3, 0,
		},
		{"function fails", time.Minute, time.Minute, []string{"a", "fail", "hang", "b"}, []string{"55.5s b"}, 4, 2},
		{
			"token is refused", time.Minute, time.Minute, []string{"a", "bad", "bad", "b"},
			[]string{"30s bad", "45s bad", "52.5s b"}, 4, 2,
		},
		{"same token", time.Minute, time.Hour, []string{"a"}, nil, 12, 0},
		{"router without renewal", 0, time.Hour, []string{"a", "b"}, nil, 1, 0},
		{"signed out", time.Minute, time.Hour, []string{"a", "out"}, nil, 2, 0},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var renewals []string
				calls := 0
				failures := 0
				began := time.Now()
				locked := func(f func()) {
					mu.Lock()
					defer mu.Unlock()
					f()
				}
				c, err := Dial(t.Context(), Config{
					GetCredentialsTimeout: 6 * time.Second, SilenceTimeout: 1000 * time.Hour,
					Dial: func(context.Context) (net.Conn, error) {
						mine, theirs := net.Pipe()
						go renewingRouter(theirs, x.lifetime, func(token string) {
							locked(func() { renewals = append(renewals, fmt.Sprint(time.Since(began), " ", token)) })
						})
						return mine, nil
					},
					GetCredentials: func(ctx context.Context) (*auth.Credentials, error) {
						var result string
						locked(func() {
							result = x.results[min(calls, len(x.results)-1)]
							calls = calls + 1
						})
						switch result {
						case "fail":
							return nil, errors.New("the issuer is down")
						case "hang":
							<-ctx.Done()
							return nil, ctx.Err()
						case "out":
							return nil, ErrSignedOut
						}
						return &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(result)}, nil
					},
					Notify: func(n Notice) {
						if n.Kind == Refused && n.Name == wamp.ProcedureRenew {
							locked(func() { failures++ })
						}
					},
				})
				if err != nil {
					t.Fatal(err)
				}
				<-time.After(x.observe)
				if got, want := errors.Is(c.Err(), ErrSignedOut), slices.Contains(x.results, "out"); got != want {
					t.Errorf("the client's error is %v", c.Err())
				}
				c.Close()
				synctest.Wait()
				if !slices.Equal(renewals, x.renewals) || calls != x.calls || failures != x.failures {
					t.Errorf("renewals %q, %d calls and %d failures; want %q, %d and %d",
						renewals, calls, failures, x.renewals, x.calls, x.failures)
				}
			})
		})
	}
}
