package bench

import (
	"os"
	"runtime"
	"testing"
	"time"
)

func TestStat(t *testing.T) {
	const stat = "4711 (a) b (c) R 1 4711 4711 0 -1 4194560 100 0 0 0 250 31 0 0 20 0 9 0 123456 1000000 77 18446744073709551615 1 1"
	u, err := parseProcStat([]byte(stat))
	if want := (processUsage{2810 * time.Millisecond, 77 * int64(os.Getpagesize())}); err != nil || u != want {
		t.Errorf("%+v, %v; want %+v", u, err, want)
	}
	for _, bad := range []string{
		"", "1 (x) R 1 2", "1 (x) R 1 4711 4711 0 -1 4194560 100 0 0 0 x 31 0 0 20 0 9 0 123456 1000000 77 1",
	} {
		if _, err := parseProcStat([]byte(bad)); err == nil {
			t.Errorf("%q is a stat", bad)
		}
	}
}

// TestRouters checks that every flow reports the resource usage of the router's process, which here
// is the test's own.
func TestRouters(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	url := startNode(t).URLs()[0]
	for _, flow := range []string{PubSub, RPC, Connect, Idle} {
		cfg := short(flow, url)
		cfg.PIDs = []int{os.Getpid()}
		cfg.Receivers = 2
		rep := mustRun(t, cfg)
		if u := rep.Routers; u == nil || u.Memory < 1<<20 || (u.CPUSeconds > 0 && u.PerCPUSecond <= 0) {
			t.Errorf("%s: %+v of %+v", flow, u, rep)
		}
	}
	cfg := short(PubSub, url)
	cfg.PIDs = []int{1 << 30} // above the highest process id of any kernel
	if rep, err := Run(t.Context(), cfg); err == nil {
		t.Errorf("got the usage of a process that does not exist: %+v", rep.Routers)
	}
}
