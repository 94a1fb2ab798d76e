package integration

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
)

func TestVerdictsAboutProcedures(t *testing.T) {
	t.Parallel()
	register := func(w *explained, options, uri string) {
		w.ann().send(`[64,1,%s,%q]`, options, uri)
		w.Advance(time.Second)
	}
	for name, c := range map[string]struct {
		play                  func(w *explained)
		user, uri, want, text string
		note                  string
	}{
		"registered on another node": {
			play: func(w *explained) {
				w.bob()
				register(w, "{}", "app.add")
			},
			want: "would_call", text: `Its role allows the call, and 1 callee has registered "app.add"`,
		},
		"registered by pattern": {
			play: func(w *explained) {
				w.bob()
				register(w, `{"match":"prefix"}`, "app.a")
			},
			want: "would_call", text: "(match: prefix)",
		},
		"also covered by a pattern subscription": {
			play: func(w *explained) {
				w.bob().send(`[32,1,{"match":"prefix"},"app.a"]`)
				register(w, "{}", "app.add")
			},
			want: "would_call",
		},
		"would be denied": {
			play: func(w *explained) {
				w.bob()
				register(w, "{}", "auth.decide")
			},
			uri: "auth.decide", want: "denied", text: "A call of this procedure would be denied: no rule",
		},
		"call denied": {
			play: func(w *explained) { w.bob().send(`[48,1,{},"other"]`) },
			uri:  "other", want: "denied", text: "Its call of this procedure was denied",
		},
		"registration denied": {
			play: func(w *explained) { w.bob().send(`[64,1,{},"other"]`) },
			uri:  "other", want: "denied", text: "Its registration of this procedure was denied",
		},
		"called without a callee": {play: func(w *explained) {
			w.bob().send(`[48,1,{},"app.add"]`)
		}, want: "no_callee", text: "no_such_procedure"},
		"authorizer": {
			play: func(w *explained) {
				w.login(1, "realm1", "eve", "pencil")
				register(w, "{}", "app.add")
			},
			user: "eve", want: "would_call", text: "The authorizer auth.decide decides",
		},
		"sick callee": {
			play: func(w *explained) {
				w.bob().send(`[64,1,{"invoke":"random","concurrency":8,"x_late_response":true},"app.add"]`)
				w.Advance(time.Second)
				caller := w.ann()
				for i := range 6 {
					caller.send(`[48,%d,{},"app.add"]`, i+1).send(`[49,%d,{}]`, i+1)
				}
			},
			want: "callee",
			text: "until a probe succeeds. Handlers whose callers have given up are still running, and hold 6 of",
		},
		"meta procedure": {play: func(w *explained) {
			w.bob()
		}, uri: "kleeblatt.session.renew", want: "would_call", text: "the router itself"},
		"needs an exact rule": {play: func(w *explained) {
			w.bob()
		}, uri: "kleeblatt.user.revoke", want: "denied", text: "exact rule"},
		"unused URI":   {play: func(w *explained) { w.bob() }, want: "not_subscribed", note: "knows no callee"},
		"only a topic": {play: func(w *explained) { w.subscribed() }, uri: "app.news", want: "would_receive"},
		"both": {
			play: func(w *explained) {
				w.subscribed()
				register(w, "{}", "app.news")
			},
			uri: "app.news", want: "would_receive", note: "1 callee has",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExplained(t, nil)
			c.play(w)
			all := w.verdicts(admin.VerdictQuery{Topic: cmp.Or(c.uri, "app.add"), User: cmp.Or(c.user, "bob")}).Verdicts
			v := all[0]
			if len(all) != 1 || v.Verdict != c.want || !strings.Contains(v.Text, c.text) ||
				len(v.Notes) != min(len(c.note), 1) || (c.note != "" && !strings.Contains(v.Notes[0], c.note)) {
				t.Errorf("got the verdicts %+v, want only %v, with the text %q and the note %q",
					all, c.want, c.text, c.note)
			}
		})
	}
}
