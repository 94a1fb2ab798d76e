package telemetry

import (
	"os"
	"runtime"
	"testing"
	"time"
)

func TestReadStat(t *testing.T) {
	t.Parallel()
	const stat = "4242 (odd) S 1) R 1 4242 4242 0 -1 4194560 9000 0 0 0 350 50 0 0 20 0 12 0 777 1234567168 300 18446744073709551615 1 1 0\n"
	var p ProcessMetrics
	parseProcStat(&p, stat)
	want := ProcessMetrics{
		CPU:           4 * time.Second,
		VirtualBytes:  1234567168,
		ResidentBytes: 300 * uint64(os.Getpagesize()),
	}
	if p != want {
		t.Errorf("%+v, want %+v", p, want)
	}
	for _, broken := range []string{"", "4242 (kleeblatt", "4242 (kleeblatt) S 1"} {
		var p ProcessMetrics
		parseProcStat(&p, broken)
		if p != (ProcessMetrics{}) {
			t.Errorf("the truncated stat line %q gave %+v, want no metrics", broken, p)
		}
	}
}

func TestParseFileLimit(t *testing.T) {
	t.Parallel()
	for limits, want := range map[string]uint64{
		"Limit                     Soft Limit           Hard Limit           Units     \n" +
			"Max processes             63304                63304                processes \n" +
			"Max open files            1024                 524288               files     \n": 1024,
		"Max open files            unlimited            unlimited            files     \n": 0,
		"": 0,
	} {
		if got := parseFileLimit(limits); got != want {
			t.Errorf("%d, want %d, of %q", got, want, limits)
		}
	}
}

// This very process has all of it, where there is a /proc.
func TestProcessMetricsArePresent(t *testing.T) {
	t.Parallel()
	p := ReadProcessMetrics()
	if p.Goroutines == 0 || p.Threads == 0 || p.Processors != uint64(runtime.GOMAXPROCS(0)) || p.HeapBytes == 0 ||
		p.MemoryLimit == 0 {
		t.Errorf("of Go's runtime: %+v", p)
	}
	if runtime.GOOS != "linux" {
		t.Skip("the rest stands in /proc")
	}
	if p.ResidentBytes == 0 || p.VirtualBytes < p.ResidentBytes || p.Files < 3 || p.FilesMax < p.Files {
		t.Errorf("of the system: %+v", p)
	}
}
