package compare

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"kleeblatt/internal/testing/systems"
)

// manyLoops is the number of workers of a node in the measurements about large machines.
const manyLoops = 8

// allotment is what the nodes of a server may use. They share the machine's first CPUs, and each
// has a number of threads, which for kleeblatt is also the number of workers. With the zero value,
// they are started as a user would start them.
type allotment struct{ cpus, threads int }

var (
	defaultWorkers = allotment{}
	oneWorker      = allotment{cpus: 1, threads: 1}
	eightWorkers   = allotment{cpus: manyLoops, threads: manyLoops}
)

func (a allotment) String() string {
	switch a.threads {
	case 0:
		return "default workers"
	case 1:
		return "1 worker"
	}
	return fmt.Sprint(a.threads, " workers")
}

// network returns one that starts nodes with an allotment, as far as the machine has the CPUs, and
// in this program's working directory. A comparison of two binaries always uses the default.
func (r *run) network(a allotment) systems.Net {
	cpuList := ""
	environment := os.Environ()
	if a != defaultWorkers && r.Against == "" {
		cpuList = fmt.Sprintf("0-%d", min(a.cpus, runtime.NumCPU())-1)
		environment = append(environment, fmt.Sprint("GOMAXPROCS=", a.threads))
	}

	return systems.Editing(systems.Pinned(cpuList), func(_ int, cmd *exec.Cmd) {
		cmd.Dir = ""
		cmd.Env = environment
	})
}
