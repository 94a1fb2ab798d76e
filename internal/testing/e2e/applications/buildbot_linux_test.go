package applications

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testutil"
)

const (
	pushInterval  = time.Second
	changeHookURL = "http://127.0.0.1:8010/change_hook/base" // see testdata/master.py
)

func TestBuildbotBuildsEveryPush(t *testing.T) { testFaults(t, startBuildbot) }

// buildbot has two masters on different nodes. One receives the pushes, and the other builds them.
type buildbot struct {
	*deployment
	masters   []e2e.Process
	builtFile string // each build appends its revision

	stopPushing func()
	pushed      int // the revisions are 1 to pushed; valid after stopPushing
}

func startBuildbot(d *deployment, via route) workload {
	d.startNodes("testdata/buildbot-crossbar.json", e2e.ExitOK)
	dir := d.T.TempDir()
	b := &buildbot{deployment: d, builtFile: filepath.Join(dir, "built")}
	testutil.WriteFile(d.T, b.builtFile, "")

	// Without log rotation, a master logs to its standard output.
	create := d.command(d.program("buildbot"), "create-master", "--relocatable", "--no-logrotate", dir)
	if err := child.Run(create); err != nil {
		d.T.Fatal(err)
	}
	b.startMaster(dir, "hook", via(d, d.Nodes[0]))
	b.startMaster(dir, "builder", via(d, d.Nodes[1]))

	if err := b.push(0); err != nil {
		d.T.Fatalf("the push before the fault: %v", err)
	}
	d.awaitStart("the first push is built", b.masters, func() bool { return len(b.builtRevisions()) > 0 })

	b.startPushing()
	return b
}

// startMaster starts a master that uses the database in shared.
func (b *buildbot) startMaster(shared, role, routerURL string) {
	dir := b.T.TempDir()
	testutil.WriteFile(b.T, filepath.Join(dir, "buildbot.tac"),
		e2e.ReadFile(b.T, filepath.Join(shared, "buildbot.tac")))
	testutil.WriteFile(b.T, filepath.Join(dir, "master.cfg"), e2e.ReadFile(b.T, "testdata/master.py"))

	cmd := b.command(b.program("twistd"), "--nodaemon", "--python", "buildbot.tac")
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, "ROLE="+role, "ROUTER_URL="+routerURL, "SHARED_DIR="+shared)
	master := e2e.StartProcess(b.T, "the "+role+" master", cmd, os.Kill)
	b.masters = append(b.masters, master)

	b.awaitStart("the "+role+" master runs", b.masters, func() bool {
		return strings.Contains(master.Log.String(), "BuildMaster is running")
	})
}

// push reports a commit to the change hook. Like a git server, it does not retry.
func (b *buildbot) push(revision int) error {
	response, err := b.web.PostForm(changeHookURL, url.Values{
		"revision": {strconv.Itoa(revision)}, "branch": {"main"}, "author": {"test"}, "comments": {"a change"},
	})
	if err != nil {
		return err
	}
	response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the change hook responded with %s", response.Status)
	}
	return nil
}

func (b *buildbot) startPushing() {
	ctx, cancel := context.WithCancel(b.T.Context())
	stopped := make(chan struct{})
	b.stopPushing = func() {
		cancel()
		<-stopped
	}
	b.T.Cleanup(b.stopPushing)

	go func() {
		defer close(stopped)
		refused := 0
		for task.Pause(ctx, pushInterval) == nil {
			b.pushed++
			if b.push(b.pushed) != nil {
				refused++
			}
		}
		b.T.Logf("the change hook accepted %d of %d pushes", b.pushed-refused, b.pushed)
	}()
}

func (b *buildbot) builtRevisions() []string { return strings.Fields(e2e.ReadFile(b.T, b.builtFile)) }

func (b *buildbot) finish() (produced, lost int) {
	b.stopPushing()

	lost = b.awaitDelivery(func() (missing int) {
		built := b.builtRevisions()
		for revision := 1; revision <= b.pushed; revision++ {
			if !slices.Contains(built, strconv.Itoa(revision)) {
				missing++
			}
		}
		return missing
	})
	return b.pushed, lost
}

func (b *buildbot) expectHealthy() {
	built := slices.Sorted(slices.Values(b.builtRevisions()))
	if len(slices.Compact(slices.Clone(built))) < len(built) {
		b.T.Errorf("a push was built twice: %v", built)
	}

	// A master that has lost its session stops working, but its process stays.
	for _, master := range b.masters {
		if strings.Contains(master.Log.String(), "We have been disconnected from wamp server") {
			b.T.Error("a master has lost its session")
		}
	}
}
