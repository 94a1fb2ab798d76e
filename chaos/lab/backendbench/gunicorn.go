package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	gunicornWorkers       = 3
	gunicornSubscribeGoal = 30 * time.Second
	websiteGoal           = 1500 * time.Millisecond
	// visitPause is the time between two ordinary requests to the website.
	visitPause = 500 * time.Millisecond
)

//go:embed website.py
var websiteSource []byte

// gunicorn is a small backend, whose workers serve both a website and the authorizer.
type gunicorn struct {
	url, dir string
	process  *exec.Cmd
}

// startGunicorn starts a backend without a delay, so that the clients' first logins are not a wave
// too.
func startGunicorn(python, dir string) (*gunicorn, error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	g := &gunicorn{url: "http://" + listener.Addr().String(), dir: dir}
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "website.py"), websiteSource, 0o644), g.setDelay(0)); err !=
		nil {
		return nil, err
	}
	g.process = exec.Command(python, "-m", "gunicorn", "--bind=fd://3", fmt.Sprint("--workers=", gunicornWorkers),
		"--chdir="+dir,
		"--log-level=error", "--no-control-socket", "website")
	g.process.ExtraFiles = []*os.File{socket}
	g.process.Stderr = os.Stderr
	return g, g.process.Start()
}

func (g *gunicorn) stop() {
	g.process.Process.Signal(syscall.SIGTERM)
	g.process.Wait()
}

func (g *gunicorn) setDelay(delay time.Duration) error {
	return os.WriteFile(filepath.Join(g.dir, "delay"), fmt.Append(nil, delay.Seconds()), 0o644)
}

// visit makes an ordinary request.
func (g *gunicorn) visit(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, g.url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// slowestVisit makes ordinary requests until ctx ends, and returns the longest wait.
func (g *gunicorn) slowestVisit(ctx context.Context) (slowest time.Duration, _ error) {
	for ctx.Err() == nil {
		began := time.Now()
		if err := g.visit(ctx); err != nil && ctx.Err() == nil {
			return slowest, err
		}
		slowest = max(slowest, time.Since(began))
		task.Pause(ctx, visitPause)
	}
	return slowest, nil
}

// measureGunicorn measures a wave of reconnects, and its effect on the website.
func measureGunicorn(ctx context.Context, cfg config, dir string) error {
	g, err := startGunicorn(cfg.python, dir)
	if err != nil {
		return err
	}
	defer g.stop()
	if err := g.visit(ctx); err != nil {
		return fmt.Errorf("gunicorn has not started: %w", err)
	}
	d, err := deploy(ctx, cfg, dir, g.url)
	if err != nil {
		return err
	}
	defer d.nodes.Kill()
	d.disconnectAll(ctx)
	if err := g.setDelay(cfg.delay); err != nil {
		return err
	}
	var elapsed time.Duration
	wave, endWave := context.WithCancel(ctx)
	outcome := make(chan error)
	go func() {
		var err error
		elapsed, err = d.reconnectAll(ctx)
		endWave()
		outcome <- err
	}()
	slowest, err := g.slowestVisit(wave)
	fmt.Printf("website: the slowest ordinary request took %.2f s (goal: %v)\n", slowest.Seconds(), websiteGoal)
	if err := errors.Join(err, <-outcome); err != nil {
		return err
	}
	fmt.Printf("reconnect: %d clients were subscribed %.1f s after the nodes started (goal: %v)\n",
		cfg.clients, elapsed.Seconds(), gunicornSubscribeGoal)
	if elapsed > gunicornSubscribeGoal || slowest > websiteGoal {
		return errors.New("the reconnect misses its goal")
	}
	return nil
}
