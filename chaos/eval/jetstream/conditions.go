//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"

	"github.com/nats-io/nats.go"

	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/procfs"
)

// readConditions describes the checkout in the current directory, the binaries and the machine.
func readConditions(binaries binaries) (results.Conditions, error) {
	var failures []error
	output := func(command ...string) string {
		text, err := exec.Command(command[0], command[1:]...).Output()
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", strings.Join(command, " "), err))
		}
		line, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
		return line
	}
	memory := float64(procfs.Bytes(procfs.Read("/proc/meminfo"), "MemTotal")) / (1 << 30)
	model := cmp.Or(procfs.Field(procfs.Read("/proc/cpuinfo"), "model name"), runtime.GOARCH)
	conditions := results.Conditions{
		Commit:     output("git", "rev-parse", "HEAD"),
		Dirty:      output("git", "status", "--porcelain") != "",
		Kleeblatt:  output(binaries.Kleeblatt, "version"),
		NATSServer: strings.TrimPrefix(output(binaries.NATSServer, "--version"), "nats-server: v"),
		NATSClient: nats.Version,
		Go:         runtime.Version(),
		Machine: fmt.Sprintf("%d CPUs (%s), %.0f GiB, Linux %s",
			runtime.NumCPU(), model, memory, output("uname", "-r")),
	}
	return conditions, errors.Join(failures...)
}
