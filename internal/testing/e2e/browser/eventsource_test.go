//go:build unix

package browser

import (
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
)

// An EventSource behind init's nginx loses its node, finds no other at first, and then resumes
// without any code of the page.
func TestEventSourceResumesOnAnotherNode(t *testing.T) {
	c := e2e.NewCluster(t, 3, "--realm", e2e.MemoryRealm,
		"--bridge", "realm1", "--resume-grace", "60s", "--history", "realm1,app.room.,match=prefix,per_topic=50")
	first := c.Nodes[0]
	second := c.Nodes[1]
	hidden := c.Nodes[2]
	first.Start()
	hidden.Start()
	c.AwaitMesh()
	publisher := e2e.Connect(t, client.Config{}, hidden.WS())
	e2e.Publish(t, publisher, "app.room.red", 1)
	b := startBrowser(t)
	b.open("http://" + e2e.StartNginx(t, e2e.NginxConfig(t, []*e2e.Node{first, second})) + "/healthz")
	b.eval(`(() => {
		window.got = [];
		const source = new EventSource("/subscribe?topic=app.room.red&keep=true&last=50");
		const on = (type, handle) => source.addEventListener(type, (e) => handle(JSON.parse(e.data)));
		on("history", ({events}) => got.push("history:" + events.map((e) => e.args[0])));
		on("message", ({args}) => got.push(args[0]));
		on("gap", ({complete, reason}) => complete || got.push(reason));
		on("end", ({message}) => window.ended = message);
	})()`)
	b.await("got.length > 0")
	e2e.Publish(t, publisher, "app.room.red", 2)
	b.await("got.includes(2)")
	first.Kill()
	e2e.Publish(t, publisher, "app.room.red", 3)
	b.await(`window.ended === "no node responds"`)
	second.Start()
	e2e.Publish(t, publisher, "app.room.red", 4)
	b.await("got.length >= 4")
	if got := b.eval("got"); got != "history:1,2,3,4" || b.eval("got[0]") != "history:1" {
		t.Errorf("the page got %s", got)
	}
}
