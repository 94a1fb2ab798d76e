//go:build unix

package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
)

// squidConfig inspects TLS, and therefore drops the Upgrade header. It reaches only loopback.
const squidConfig = `
http_port ADDRESS ssl-bump tls-cert=DIR/site.pem tls-key=DIR/site.key generate-host-certificates=off
ssl_bump bump all
tls_outgoing_options cafile=DIR/site.pem
sslproxy_cert_error allow all
sslproxy_session_cache_size 0
acl site dstdomain -n 127.0.0.1
http_access allow site
http_access deny all
dns_nameservers 127.0.0.1
visible_hostname office
cache deny all
pinger_enable off
pid_filename none
access_log none
cache_log /dev/null
`

// officePage has two sessions. One publishes numbers and calls, and the other records and responds.
const officePage = `void (async () => {
  const {connect} = await import("/kleeblatt.js");
  const state = {events: [], acknowledged: 0, calls: 0, errors: [], losses: 0, transports: new Set()};
  const onstatus = (status) => status.state === "lost" ? state.losses++ : state.transports.add(status.transport);
  const sessions = [await connect({onstatus}), await connect({onstatus})];
  const [sender, receiver] = sessions;
  const pause = () => new Promise((wake) => setTimeout(wake, 40));
  const repeat = async (action) => {
    for (;; await pause()) await action().catch((e) => state.errors.push(e.message));
  };

  await receiver.register("app.work", pause);
  await receiver.subscribe("app.count", ({args}) => state.events.push(args[0]), {keep: true, x_barrier: 5000});
  repeat(() => sender.publish("app.count", [state.acknowledged], {once: true}).then(() => state.acknowledged++));
  repeat(() => sender.call("app.work").then(() => state.calls++));
  Object.assign(window, {state, sessions});
})().catch((e) => window.failure = e)`

// openInOffice opens a page of a site with the generated nginx.conf, through squid.
func openInOffice(t *testing.T, c *e2e.Cluster) *browser {
	t.Helper()
	// Unlike t.TempDir, this directory is readable after squid has given up root.
	dir, err := os.MkdirTemp("", "office")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	e2e.Shell(t, dir, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes "+
		"-subj /CN=127.0.0.1 -keyout site.key -out site.pem && chmod -R a+rX .")

	tls := fmt.Sprintf("listen 80 ssl http2; ssl_certificate %s.pem; ssl_certificate_key %[1]s.key;",
		filepath.Join(dir, "site"))
	site := e2e.StartNginx(t, strings.Replace(e2e.NginxConfig(t, c.Nodes), "listen 80;", tls, 1))

	squid := ports.Address(t)
	e2e.StartProxy(t, squid, "squid", strings.NewReplacer("ADDRESS", squid, "DIR", dir).Replace(squidConfig),
		"-N", "-d", "1", "-n", "kleeblatt", "-f")

	b := startBrowser(t, "--proxy-server="+squid, "--proxy-bypass-list=<-loopback>", "--ignore-certificate-errors")
	b.open("https://" + site + "/healthz")
	return b
}

func TestPageBehindSquid(t *testing.T) {
	c := e2e.StartCluster(t, 3, "--longpoll", "on")
	b := openInOffice(t, c)
	expect := func(what, expression, want string) {
		t.Helper()
		if got := b.eval(expression); got != want {
			t.Fatalf("%s: got %q, want %q", what, got, want)
		}
	}
	awaitProgress := func() {
		t.Helper()
		b.await("state.calls > " + b.eval("state.calls + 3"))
		b.await("state.events.at(-1) > " + b.eval("state.acknowledged + 3"))
		expect("the first event that is out of sequence", "state.events.find((n, i) => n !== i)", "undefined")
	}

	b.eval(officePage)
	b.await("window.state || window.failure")
	expect("the page's error", "window.failure", "undefined")
	awaitProgress()

	for _, node := range c.Nodes {
		node.AwaitSafeToStop(e2e.Patience)
		node.Stop()
		node.Start()
		c.AwaitMesh()
		awaitProgress()
	}
	expect("failed requests in a rolling restart", "state.errors", "")
	expect("lost connections in a rolling restart", "state.losses", "0")

	// The kills end when each session has lost its node.
	b.eval("window.ids = sessions.map(({id}) => id)")
	for i := 0; b.eval("sessions.some(({id}) => ids.includes(id))") == "true"; i++ {
		node := c.Nodes[i]
		node.AwaitSafeToStop(e2e.Patience)
		node.Kill()
		awaitProgress()
		node.Start()
		c.AwaitMesh()
	}
	expect("the transports", "[...state.transports]", "longpoll")
}
