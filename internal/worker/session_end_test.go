package worker_test

import (
	"errors"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// ends returns the session ends that the effects report.
func ends(fx []session.Effect) (out []session.End) {
	for i := range fx {
		if fx[i].Kind == session.FxLogSessionEnd {
			out = append(out, *fx[i].End)
		}
	}
	return out
}

// The end of each session is reported once, with its cause and identity.
func TestSessionEndIsReportedWithCause(t *testing.T) {
	cut := errors.New("cut")
	for name, c := range map[string]struct {
		in      worker.Input
		message string // message from the client; if empty, in is used
		want    session.End
	}{
		"GOODBYE": {
			message: `[6,{},"com.app.done"]`,
			want:    session.End{Cause: session.EndClientGoodbye, Reason: "com.app.done"},
		},
		"ABORT": {
			message: `[3,{},"com.app.broken"]`,
			want:    session.End{Cause: session.EndAborted, Reason: "com.app.broken"},
		},
		"violation": {
			message: `[1,"r",{}]`,
			want:    session.End{Cause: session.EndByRouter, Reason: wamp.ErrProtocolViolation},
		},
		"lost": {
			in:   worker.Input{Kind: worker.InClosed, Lost: cut},
			want: session.End{Cause: session.EndConnectionLost, Lost: cut},
		},
		"closed": {in: worker.Input{Kind: worker.InClosed}, want: session.End{Cause: session.EndConnectionLost}},
		"full queue": {
			in:   worker.Input{Kind: worker.InOutboxPressure, Level: 2, On: true},
			want: session.End{Cause: session.EndSlowConsumer},
		},
		"shutting down": {
			in:   worker.Input{Kind: worker.InDrain},
			want: session.End{Cause: session.EndByRouter, Reason: wamp.CloseSystemShutdown},
		},
		"killed": {in: worker.Input{Kind: worker.InKill, Err: "com.app.out", By: "ann"},
			want: session.End{Cause: session.EndKilled, Reason: "com.app.out", By: "ann"}},
	} {
		b := routertest.NewBench(t, 1)
		conn, session := b.Join(wamp.JSON)
		in := c.in
		in.Conn = conn
		in.Session = session
		if c.message != "" {
			in.Kind, in.Bytes = worker.InMessage, routertest.EncodeFromJSON(t, wamp.JSON, c.message)
		}
		got := ends(b.Step(in))
		if len(got) != 1 || got[0].AuthID == "" {
			t.Errorf("%s: the worker reported the ends %+v, want one with an authid", name, got)
			continue
		}
		c.want.Session = session
		c.want.Realm = "r"
		c.want.AuthID = got[0].AuthID
		c.want.Text = got[0].Text
		if got[0] != c.want {
			t.Errorf("%s: %+v, want %+v", name, got[0], c.want)
		}
		if again := ends(b.Step(worker.Input{Kind: worker.InClosed, Conn: conn})); len(again) > 0 {
			t.Errorf("%s: the end was reported again: %+v", name, again)
		}
	}
}

// A failed login is reported, but not a connection that just closes.
func TestFailedLoginIsReported(t *testing.T) {
	b := routertest.NewBench(t, 1)
	for conn, message := range map[session.Conn]string{1: `[1,"nowhere",{"roles":{"caller":{}}}]`, 2: ""} {
		b.Step(worker.Input{Kind: worker.InOpened, Conn: conn, Serializer: wamp.JSON})
		if message == "" {
			if got := ends(b.Step(worker.Input{Kind: worker.InClosed, Conn: conn})); len(got) > 0 {
				t.Errorf("closing a connection before HELLO reported the ends %+v, want none", got)
			}
			continue
		}
		got := ends(b.FeedMessage(conn, routertest.EncodeFromJSON(t, wamp.JSON, message)))
		if len(got) != 1 || got[0].Session != 0 || got[0].Reason != wamp.ErrNoSuchRealm || got[0].Text == "" {
			t.Errorf("joining an unknown realm reported %+v, want one no_such_realm with a text and no session", got)
		}
	}
}
