package config

import "testing"

func TestNumberOfWorkers(t *testing.T) {
	for _, c := range []struct {
		cpus int
		args []string
		want int
	}{
		{cpus: 3, want: 3},
		{cpus: 64, want: 8},
		{cpus: 2, args: []string{"--workers", "32"}, want: 32},
	} {
		env := testEnv()
		env.cpuCount = func() int { return c.cpus }
		if got, err := parse(c.args, env); err != nil || got.Workers != c.want {
			t.Errorf("%d CPUs and %q: %d workers, want %d: %v", c.cpus, c.args, got.Workers, c.want, err)
		}
	}
}
