package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// Each router ERROR has one text that names the URI, the problem and the remedy.
func TestErrorTextsNameURICauseAndRemedy(t *testing.T) {
	long := "com." + strings.Repeat("x", 2000)
	for _, c := range []struct {
		request string
		want    []string
	}{
		{
			`[48,1,{},"com.example.tpyo"]`,
			[]string{wamp.ErrNoSuchProcedure, `com.example.tpyo`, "the procedure is not registered"},
		},
		{`[48,1,{},"com..a"]`, []string{wamp.ErrInvalidURI, `com..a`, "repeated dot"}},
		{`[48,1,{},"com.a b"]`, []string{wamp.ErrInvalidURI, `com.a b`, "space"}},
		{`[48,1,{},""]`, []string{wamp.ErrInvalidURI, "the URI is empty"}},
		{`[48,1,{},"` + long + `"]`, []string{wamp.ErrInvalidURI, "com.xxx", "…", "longer than 1024 bytes"}},
		{`[48,1,{},"wamp.session.lst"]`, []string{wamp.ErrNoSuchProcedure, "wamp.session.lst", "no such procedure"}},
		{
			`[48,1,{},"wamp.session.get"]`,
			[]string{wamp.ErrInvalidArgument, "wamp.session.get", "argument 1 is missing", "a session id"},
		},
		{
			`[48,1,{},"wamp.session.get",["joe"]]`,
			[]string{wamp.ErrInvalidArgument, "argument 1", "joe", "a session id"},
		},
		{`[48,1,{},"wamp.registration.get",[77]]`, []string{wamp.ErrNoSuchRegistration, "no registration 77"}},
		{
			`[48,1,{},"wamp.registration.lookup",["a",{"match":"like"}]]`,
			[]string{wamp.ErrInvalidArgument, "match", "like", "wildcard"},
		},
		{`[48,1,{"runmode":"partition"},"com.a"]`, []string{wamp.ErrInvalidArgument, "com.a", "rkey"}},
		{
			`[16,1,{"acknowledge":true},"com.t."]`,
			[]string{wamp.ErrInvalidURI, `publish to`, "com.t.", "leading, trailing or repeated dot"},
		},
		{
			`[16,1,{"acknowledge":true},"wamp.mine"]`,
			[]string{wamp.ErrInvalidURI, "wamp.mine", "reserved for the router"},
		},
		{
			`[32,1,{"match":"regex"},"com.t"]`,
			[]string{wamp.ErrInvalidArgument, "com.t", "options.match", "regex", "wildcard"},
		},
		{`[32,1,{},"com.t#"]`, []string{wamp.ErrInvalidURI, "com.t#", "contains #"}},
		{
			`[32,1,{"x_barrier":70000},"com.t"]`,
			[]string{wamp.ErrInvalidArgument, "com.t", "x_barrier is 70000 ms", "60000"},
		},
		{`[34,1,55]`, []string{wamp.ErrNoSuchSubscription, "no subscription 55"}},
		{
			`[64,1,{"invoke":"all"},"com.p"]`,
			[]string{wamp.ErrInvalidArgument, "com.p", "options.invoke", "all", "roundrobin"},
		},
		{`[64,1,{},"kleeblatt.mine"]`, []string{wamp.ErrInvalidURI, "kleeblatt.mine", "reserved for the router"}},
		{
			`[64,1,{},"com.taken"]`,
			[]string{wamp.ErrProcedureAlreadyExists, "com.taken", "options.invoke", "force_reregister"},
		},
		{`[66,1,55]`, []string{wamp.ErrNoSuchRegistration, "no registration 55"}},
	} {
		cluster := routertest.New(t, 1, 1, 0, session.Limits{})
		cluster.SendAndSettle(cluster.Join("other", 0, 0, wamp.JSON), `[64,1,{},"com.taken"]`)
		a := cluster.Join("a", 0, 0, wamp.JSON)
		cluster.SendAndSettle(a, c.request)
		got := fmt.Sprint(a.Received)
		for _, w := range c.want {
			if !strings.Contains(got, w) {
				t.Errorf("%.60s got %s, which lacks %q", c.request, got, w)
			}
		}
		if len(got) > 500 {
			t.Errorf("%.60s got an error of %d bytes", c.request, len(got))
		}
	}
}

// The ABORT for a failed login names the client's value and the valid alternatives, but reveals no
// existing users or realms.
func TestAbortTextsNameCauseAndRemedy(t *testing.T) {
	const roles = `"roles":{"caller":{}}`
	for _, c := range []struct{ hello, want string }{
		{`[1,"Relam1",{` + roles + `}]`, `realm \"Relam1\" does not exist; check the name`},
		{`[1,"two words",{` + roles + `}]`, `realm \"two words\" is not a valid URI: the URI contains whitespace`},
		{`[1,"r",{}]`, `details.roles must contain publisher, subscriber, caller or callee`},
		{
			`[1,"r",{"authmethods":["tciket"],` + roles + `}]`,
			`this realm does not accept authmethods \"tciket\"; offer one of these in authmethods: anonymous`,
		},
		{`[1,"r",{"authmethods":7,` + roles + `}]`, `details.authmethods: list expected, got 7`},
		{`[32,1,{},"t"]`, `SUBSCRIBE received before HELLO`},
	} {
		b := routertest.NewBench(t, 1)
		b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.JSON})
		in := worker.Input{Kind: worker.InMessage, Conn: 1, Bytes: []byte(c.hello)}
		var got string
		for _, e := range b.Worker.Step(&in, nil) {
			got += string(e.Bytes)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s got %s, which lacks %s", c.hello, got, c.want)
		}
	}
}

// Calls to an unknown procedure can arrive as fast as any others, so their errors must not
// allocate.
func TestRefusedCallsAllocateNothing(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.MsgPack - 1})
	b.FeedMessage(1, []byte(`[1,"r",{"roles":{"caller":{}}}]`))
	call := []byte(`[48,1,{},"com.example.tpyo"]`)
	in := worker.Input{Kind: worker.InMessage, Conn: 1, Bytes: call}
	var out []session.Effect
	if n := testing.AllocsPerRun(1000, func() { out = b.Worker.Step(&in, out[:0]) }); n != 0 {
		t.Errorf("a refused call allocates %v times", n)
	}
	if len(out) == 0 || !strings.Contains(string(out[0].Bytes), wamp.ErrNoSuchProcedure) {
		t.Errorf("the call got %+v", out)
	}
}
