package transport

import (
	"strings"
	"testing"
)

func TestOnlyOpenedGetsHeaders(t *testing.T) {
	type report struct{ opened, described, stored string }
	reports := make(chan report, 1)
	h := &hooks{}
	h.opened = func(id ConnID, info *Info) {
		later, _ := h.l.Describe(id)
		reports <- report{info.Headers, later.Headers, h.l.(*loop).connTable.findOpen(id).takePipeHeaders()}
	}
	s := serve(t, Config{Loops: 1}, h)

	for _, isOn := range []bool{false, true} {
		s.ReportHeaders(isOn)
		connect(t, s.Addrs()[0]).request("/", "wamp.2.json", "Cookie: a=1")

		got := recv(t, reports)
		if strings.Contains(got.opened, "Cookie: a=1") != isOn {
			t.Errorf("with ReportHeaders(%v), Opened got %q, want the cookie only when it is on", isOn, got.opened)
		}
		if strings.Contains(got.opened, "GET") {
			t.Errorf("with ReportHeaders(%v), Opened got %q, want no request line", isOn, got.opened)
		}
		if got.described != "" {
			t.Errorf("with ReportHeaders(%v), Describe returned %q, want no headers", isOn, got.described)
		}
	}

	conn, err := s.PipeFor(Client{Headers: "Cookie: a=1"})
	if err != nil {
		t.Fatal(err)
	}
	newClient(t, conn).rawHello(15, 1)
	if r := recv(t, reports); r != (report{opened: "Cookie: a=1"}) {
		t.Errorf("a pipe reported the headers %+v, want the cookie in Opened only", r)
	}
}
