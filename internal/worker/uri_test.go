package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// URIs are stored in the tables of every node, so their length is limited in every kind of request.
func TestLongURIsAreRefused(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	for length, ok := range map[int]bool{1024: true, 1025: false} {
		for _, message := range []string{
			`[32,1,{},"%s"]`, `[32,1,{"match":"prefix"},"%s"]`, `[64,1,{},"%s"]`, `[64,1,{"match":"wildcard"},"%s"]`,
			`[16,1,{"acknowledge":true,"retain":true},"%s",[1]]`, `[48,1,{},"wamp.session.add_testament",["%s",[],{}]]`,
		} {
			a.Received = nil
			c.SendAndSettle(a, fmt.Sprintf(message, "a."+strings.Repeat("b", length-2)))
			if len(a.Received) != 1 || strings.Contains(a.Received[0], wamp.ErrInvalidURI) == ok {
				t.Errorf("%.30s… with %d bytes: %.100q", message, length, a.Received)
			}
		}
	}
}
