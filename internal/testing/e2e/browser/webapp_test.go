//go:build unix

package browser

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// webApp is the example of the embedding guide, as three replicas behind a load balancer.
type webApp struct {
	t                *testing.T
	binary, loginDir string
	replicas         [3]webAppReplica
	url              string       // of the load balancer
	preferred        atomic.Int32 // the replica that the load balancer tries first
}

type webAppReplica struct {
	address, gossip string
	process         e2e.Process
}

// runGoInWebApp runs the go command in the example's module.
func runGoInWebApp(t *testing.T, workspace string, args ...string) {
	t.Helper()
	cmd := exec.Command("go", args...)
	cmd.Dir = e2e.Path("docs/examples/webapp")
	cmd.Env = append(os.Environ(), "GOWORK="+workspace)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", args[0], err, out)
	}
}

// webAppWorkspace returns the path of a workspace, without which the example would not find the
// router in the build cache.
func webAppWorkspace(t *testing.T) string {
	workspace := fmt.Sprintf("go 1.26.0\nuse %q\nuse %q\n", e2e.Path("docs/examples/webapp"), e2e.Path("."))
	return testutil.TempFile(t, "go.work", workspace)
}

func buildWebApp(t *testing.T) *webApp {
	a := &webApp{t: t, binary: filepath.Join(t.TempDir(), "webapp"), loginDir: t.TempDir()}
	runGoInWebApp(t, "off", "list", "-deps", "-test") // the module must be complete by itself
	runGoInWebApp(t, webAppWorkspace(t), "build", "-o", a.binary)

	for i := range a.replicas {
		a.replicas[i] = webAppReplica{address: ports.Address(t), gossip: gossipAddress(t)}
	}
	return a
}

func startWebApp(t *testing.T) *webApp {
	a := buildWebApp(t)
	a.start(0, "")
	a.start(1, a.replicas[0].gossip)
	a.start(2, a.replicas[0].gossip)

	balancer := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:   (*httputil.ProxyRequest).SetXForwarded,
		Transport: a,
	})
	t.Cleanup(balancer.Close)
	a.url = balancer.URL
	return a
}

// gossipAddress reserves an address together with the next port, which the links use.
func gossipAddress(t *testing.T) string {
	for port := ports.New(t); ; {
		next := ports.New(t)
		if next == port+1 {
			return fmt.Sprintf("127.0.0.1:%d", port)
		}
		port = next
	}
}

// RoundTrip passes a request to the first replica that is running.
func (a *webApp) RoundTrip(request *http.Request) (response *http.Response, err error) {
	direct := &http.Transport{DisableKeepAlives: true}
	for i := range len(a.replicas) {
		attempt := request.Clone(request.Context())
		attempt.URL.Scheme = "http"
		attempt.URL.Host = a.replicas[(int(a.preferred.Load())+i)%len(a.replicas)].address

		response, err = direct.RoundTrip(attempt)
		if err == nil {
			break
		}
	}
	return response, err
}

func (a *webApp) start(replica int, join string) {
	r := &a.replicas[replica]
	cmd := exec.Command(a.binary, "-listen", r.address, "-gossip", r.gossip, "-join", join, "-logins", a.loginDir)
	r.process = e2e.StartProcess(a.t, fmt.Sprint("replica ", replica), cmd, os.Kill)
	a.awaitMetric(replica, "kleeblatt_ready 1")
}

func (a *webApp) restart(replica int) {
	process := a.replicas[replica].process
	process.Stop(syscall.SIGTERM)
	if err := process.Wait(); err != nil {
		a.t.Errorf("replica %d exited with %v, want a clean shutdown", replica, err)
	}

	a.start(replica, a.replicas[(replica+1)%len(a.replicas)].gossip)
}

func (a *webApp) awaitMetric(replica int, line string) {
	a.t.Helper()
	e2e.Eventually(a.t, fmt.Sprintf("replica %d reports %s", replica, line), func() bool {
		response, err := http.Get("http://" + a.replicas[replica].address + "/metrics")
		if err != nil {
			return false
		}
		defer response.Body.Close()

		text, _ := io.ReadAll(response.Body)
		return strings.Contains(string(text), "\n"+line+"\n")
	})
}

// openRoom shows the room in a new tab that is connected to the replica, and returns the tab.
func (a *webApp) openRoom(b *browser, replica int) string {
	a.preferred.Store(int32(replica))
	b.open(a.url)
	// Chromium slows down the timers of tabs in the background.
	b.call("Emulation.setFocusEmulationEnabled", map[string]any{"enabled": true}, nil)
	b.awaitText("#room", "Log out")
	return b.session
}

// submitForm submits a form from the current tab, and leaves the tab on its page.
func submitForm(b *browser, id string) {
	b.eval(fmt.Sprintf(`((form) => fetch(form.action, {method: "POST", body: new FormData(form)}))(document.forms.%s)
		.then((response) => window.submitted = response.ok)`, id))
	b.await("window.submitted")
}

func TestProcessWebApp(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	b := startBrowser(t)
	a := startWebApp(t)

	b.open(a.url)
	b.awaitText("#login", "Log in")
	b.eval(`document.querySelector("#login input").value = "ann"`)
	submitForm(b, "login")

	a.checkRollingRestart(b)
	a.checkForeignOrigin(b)
	a.checkLogout(b)
}

func (a *webApp) checkRollingRestart(b *browser) {
	tabs := []string{a.openRoom(b, 2), a.openRoom(b, 1), a.openRoom(b, 0)}
	b.eval(`(window.sent = [], window.sender = setInterval(() => {
		if (sent.length === 500) return; // the size of the history
		document.forms.post.text.value = sent.length;
		sent.push("ann: " + sent.length);
		document.forms.post.requestSubmit();
	}, 40))`)
	b.awaitText("#messages", "ann: 0")

	for replica := range len(a.replicas) {
		a.restart(replica)
	}

	// Calls that run on different replicas have no order.
	sent := strings.Split(b.eval(`(clearInterval(sender), sent.sort().join("\n"))`), "\n")
	tabs = append(tabs, a.openRoom(b, 0)) // this one reads the history
	for i, tab := range tabs {
		b.session = tab
		b.await(fmt.Sprintf(`messages.children.length >= %d`, len(sent)))

		shown := strings.Split(b.eval(`[...messages.children].map((e) => e.textContent).sort().join("\n")`), "\n")
		if !slices.Equal(shown, sent) {
			a.t.Errorf("tab %d shows %q, want each of %d messages once", i, shown, len(sent))
		}
	}
}

// checkForeignOrigin uses another port of the same host, so the browser sends the cookie.
func (a *webApp) checkForeignOrigin(b *browser) {
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "<!doctype html><title>Another site</title>")
	}))
	defer foreign.Close()

	for page, want := range map[string]string{a.url: "open", foreign.URL: "error"} {
		b.open(page)
		b.eval(fmt.Sprintf(`(window.socket = new WebSocket(%q, "wamp.2.json"),
			socket.onopen = socket.onerror = ({type}) => window.outcome = type)`, a.url+"/live/ws"))
		b.await("window.outcome")

		if got := b.eval("outcome"); got != want {
			a.t.Errorf("the WebSocket of a page from %s got the event %q, want %q", page, got, want)
		}
	}
}

func (a *webApp) checkLogout(b *browser) {
	tabs := []string{a.openRoom(b, 0), a.openRoom(b, 1), a.openRoom(b, 2)}

	submitForm(b, "logout")

	for replica, tab := range tabs {
		b.session = tab
		b.awaitText("#login", "Log in")
		a.awaitMetric(replica, "kleeblatt_sessions 1") // the replica's own client
	}
}
