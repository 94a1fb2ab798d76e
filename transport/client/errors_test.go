package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kleeblatt/transport/client"
)

const hiddenText = "the procedure failed; the callee's log has the cause"

func TestErrorsAreHiddenByDefault(t *testing.T) {
	logged := captureLog(t)
	c := dial(t, urls[0], nil)
	register := func(procedure string, err error) {
		must(c.Register(patient(t), procedure, nil, func(context.Context, *client.Invocation) (any, error) {
			return nil, err
		}))
	}

	own := client.NewError("com.test.error.sold_out", "no seats")
	register("com.test.hide.nested", own)
	_, ofCallee := c.Call(patient(t), "com.test.hide.nested", nil)
	_, ofRouter := c.Call(patient(t), "com.test.hide.unknown", nil)

	const hidden = "wamp.error.runtime_error: " + hiddenText
	for name, test := range map[string]struct {
		err        error
		want       string
		wantLogged string
	}{
		"plain":          {errors.New("host=10.3.0.7\nforged"), hidden, `host=10.3.0.7\nforged`},
		"own":            {own, own.Error(), ""},
		"own_wrapped":    {fmt.Errorf("book: %w", own), own.Error(), ""},
		"own_reserved":   {client.NewError("wamp.error.not_authorized"), "wamp.error.not_authorized", ""},
		"callee":         {ofCallee, own.Error(), ""},
		"callee_wrapped": {fmt.Errorf("book: %w", ofCallee), hidden, "book: " + own.Error()},
		"router":         {ofRouter, hidden, "no_such_procedure"},
		"router_wrapped": {fmt.Errorf("book: %w", ofRouter), hidden, "no_such_procedure"},
	} {
		register("com.test.hide."+name, test.err)

		_, err := c.Call(patient(t), "com.test.hide."+name, nil)

		if err == nil || err.Error() != test.want {
			t.Errorf("%s: the caller got %v, want %s", name, err, test.want)
		}
		if test.wantLogged == "" {
			continue
		}
		if line := next(t, logged); !strings.Contains(line, test.wantLogged) {
			t.Errorf("%s: the log has %q, want it to contain %q", name, line, test.wantLogged)
		}
	}
}
