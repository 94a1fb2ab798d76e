//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const streamDir = "../../docs/examples/stream"

// countingModel replaces the example's model in the first replica, so that one answer lasts through all faults however
// slow the machine is. It counts until the file "finish" exists, and appends each token to the file "tokens".
const countingModel = `import asyncio
import itertools
from pathlib import Path

HOME = Path(__file__).parent


async def generate(prompt):
    for number in itertools.count():
        if (HOME / "finish").exists():
            return
        with (HOME / "tokens").open("a") as tokens:
            tokens.write(f"{number} ")
        yield f"{number} "
        await asyncio.sleep(0.02)
`

// TestStreamTutorial checks that each snippet of the tutorial is in the example, and that the snippets add up to the
// backend and the page's script. The section on real models shows a replacement, which is not in the example.
func TestStreamTutorial(t *testing.T) {
	replacement := guideBlocks(t, "start/stream-tutorial.md", "6. Use a real model", "python")[0]
	for language, name := range map[string]string{"python": "backend.py", "js": "page/stream.js"} {
		rest := page(t, filepath.Join(streamDir, name))
		for _, snippet := range guideBlocks(t, "start/stream-tutorial.md", "", language) {
			before, after, found := strings.Cut(rest, snippet)
			if !found && snippet != replacement {
				t.Errorf("the tutorial has a snippet that is not in %s:\n%s", name, snippet)
			}
			rest = before + after
		}
		if strings.TrimSpace(rest) != "" {
			t.Errorf("the tutorial omits this part of %s:\n%s", name, rest)
		}
	}
	const signature = "async def generate(prompt: str) -> AsyncIterator[str]:\n"
	if !strings.Contains(replacement, signature) || !strings.Contains(page(t, streamDir+"/model.py"), signature) {
		t.Errorf("both the stand-in and the tutorial's real model must define %s", signature)
	}
}

// TestStreamExampleInBrowser reloads the stream example's page in mid-answer while nodes are killed and drained and the backend
// is deployed. Every answer must be whole, no handler may start twice, and stop must work after a reload.
func TestStreamExampleInBrowser(t *testing.T) {
	if os.Getenv("KLEEBLATT_PYTHON") == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	t.Parallel()
	c := startCluster(t, 3)
	home := t.TempDir()
	testutil.WriteFile(t, home+"/backend.py", page(t, streamDir+"/backend.py"))
	testutil.WriteFile(t, home+"/model.py", countingModel)
	old := startStreamBackend(c, "the old replica", home)
	p := openStreamPage(c)

	// catchUp waits until the page shows a token that the model has not produced yet, and all tokens before it.
	catchUp := func(when string) {
		t.Helper()
		produced := len(page(t, home+"/tokens"))
		eventually(t, "the answer continues "+when, func() bool { return len(p.answer()) > produced || p.note() != "" })
		shown := p.answer()
		if !strings.HasPrefix(page(t, home+"/tokens"), shown) || p.note() != "" {
			t.Fatalf("%s, the page shows %q with the note %q", when, shown, p.note())
		}
	}
	p.ask("count")
	p.reload()
	catchUp("after a reload")

	killed := p.node()
	killed.kill()
	catchUp("after the page's node was killed")
	p.reload()
	catchUp("after a reload without the first node")
	killed.start()
	c.awaitMesh()

	drained := p.node()
	drained.signal(syscall.SIGTERM)
	eventually(t, "the page leaves the draining node", func() bool { return p.node() != drained })
	catchUp("after the page's node was drained")
	p.reload()
	catchUp("after a reload during the drain")

	replacement := startStreamBackend(c, "the new replica", streamDir)
	old.signal(syscall.SIGTERM)
	old.awaitLog("backend: draining")
	p.reload()
	catchUp("after a reload during the deploy")

	drained.ends()
	old.node().kill()
	p.reload()
	catchUp("after a reload while the draining replica loses its node")
	testutil.WriteFile(t, home+"/finish", "")
	p.awaitEnd("")
	if got, want := p.answer(), page(t, home+"/tokens"); got != want {
		t.Fatalf("the first answer is\n%q, want\n%q", got, want)
	}

	// The stand-in repeats the prompt, so this answer would take several minutes.
	p.ask("stop" + strings.Repeat(" me", 3000))
	p.reload()
	p.awaitText(".answer[aria-busy=true]", "stop me me")
	p.click("#stop")
	p.awaitEnd("Stopped.")
	replacement.awaitLog("backend: ended 'stop")

	p.ask("last")
	p.reload()
	p.awaitEnd("")
	text := shell(t, streamDir, `"$KLEEBLATT_PYTHON" -B -c 'import model; print(model.ANSWER)'`)
	if got, want := p.answer(), "You asked: “last” "+text; got != want {
		t.Errorf("the last answer is\n%q, want\n%q", got, want)
	}
	if got := p.eval(`document.querySelectorAll(".answer").length`); got != "3" {
		t.Errorf("the page shows %s answers, want 3", got)
	}

	old.ends()
	old.checkStarts("count")
	replacement.checkStarts("stop", "last")
}

// streamBackend is a process of the example's backend.
type streamBackend struct {
	*proc
	nodes []*proc
}

// startStreamBackend runs the backend.py of a directory, and waits until it has registered its procedure.
func startStreamBackend(c *cluster, name, dir string) *streamBackend {
	c.t.Helper()
	b := &streamBackend{proc: &proc{t: c.t, name: name, temp: c.t.TempDir()}, nodes: c.nodes}
	b.run([]string{"env", "PYTHONPATH=../../transport/python/src", "STREAM_NODES=" + strings.Join(webSocketURLs(c), " "),
		os.Getenv("KLEEBLATT_PYTHON"), "-B", dir + "/backend.py"})
	b.awaitLog("backend: ready")
	return b
}

func (b *streamBackend) awaitLog(text string) {
	b.t.Helper()
	eventually(b.t, b.name+" logs "+text, func() bool { return strings.Contains(b.log.String(), text) })
}

// node returns the node to which the backend has last connected.
func (b *streamBackend) node() *proc {
	log := b.log.String()
	return slices.MaxFunc(b.nodes, func(x, y *proc) int {
		return strings.LastIndex(log, "connected to "+x.ws()) - strings.LastIndex(log, "connected to "+y.ws())
	})
}

// checkStarts checks that the handler has started once for each prompt, given by its first word, and for no other.
func (b *streamBackend) checkStarts(want ...string) {
	b.t.Helper()
	var got []string
	for _, match := range regexp.MustCompile(`backend: started '(\w+)`).FindAllStringSubmatch(b.log.String(), -1) {
		got = append(got, match[1])
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("%s started handlers for %q, want %q", b.name, got, want)
	}
}

func webSocketURLs(c *cluster) (urls []string) {
	for _, node := range c.nodes {
		urls = append(urls, node.ws())
	}
	return urls
}

// streamPage is the example's page in Chromium.
type streamPage struct {
	*browser
	nodes []*proc
}

// openStreamPage serves the page as start.sh does, but with the cluster's addresses, and opens it.
func openStreamPage(c *cluster) *streamPage {
	c.t.Helper()
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir(streamDir+"/page")))
	files.Handle("/kleeblatt.js", http.FileServer(http.Dir("../../transport/js")))
	files.HandleFunc("/nodes.json", func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(webSocketURLs(c)) })
	server := httptest.NewServer(files)
	c.t.Cleanup(server.Close)
	p := &streamPage{browser: startBrowser(c.t), nodes: c.nodes}
	p.open(server.URL)
	return p
}

// ask submits a prompt, and waits for the first token.
func (p *streamPage) ask(prompt string) {
	p.t.Helper()
	p.await(`!document.querySelector("#send").disabled`)
	p.eval(`document.querySelector("#prompt").value = ` + strconv.Quote(prompt))
	p.click("#send")
	p.await(`document.querySelector(".answer[aria-busy=true]")?.textContent`)
}

// reload returns when the new document shows the conversation.
func (p *streamPage) reload() {
	p.t.Helper()
	p.eval(`window.isOld = true`)
	p.call("Page.reload", nil, nil)
	p.await(`!window.isOld && document.querySelector("#send:enabled, #stop:not([hidden])")`)
}

// node waits until the page is connected, and returns its node.
func (p *streamPage) node() *proc {
	p.t.Helper()
	index := -1
	eventually(p.t, "the page is connected", func() bool {
		status := p.last("#status")
		index = slices.IndexFunc(p.nodes, func(node *proc) bool { return status == "Connected to "+node.ws() })
		return index >= 0
	})
	return p.nodes[index]
}

// awaitEnd waits until the latest answer has ended, and checks the note below it.
func (p *streamPage) awaitEnd(note string) {
	p.t.Helper()
	p.await(`document.querySelector("#stop").hidden`)
	if got := p.note(); got != note {
		p.t.Fatalf("the answer ended with the note %q, want %q", got, note)
	}
}

func (p *streamPage) answer() string { return p.last(".answer") }

func (p *streamPage) note() string { return p.last(".note") }

// last returns the text of the last element that matches the selector.
func (p *streamPage) last(selector string) string {
	p.t.Helper()
	return p.eval(fmt.Sprintf(`[...document.querySelectorAll(%q)].at(-1)?.textContent ?? ""`, selector))
}
