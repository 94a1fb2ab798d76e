package deployment

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/task"
)

// The adapters for the participants other than kleeblatt's clients.
const (
	jsGuests     = "js guests"
	pythonGuests = "python guests"
)

var languages = []string{"go", "js", "python"}

// A stage is the cluster and the adapters of a batch. They do not change once its scene has begun.
type stage struct {
	scene
	build   Build
	random  *rand.Rand
	cluster *cluster
	// order has the nodes, beginning with those that the faults hit.
	order []int

	hasRestrictedRole, siteSharesOutage, isVictimHeldBack bool

	adapters map[string]*clientsuite.Driver // by the name of their row in the outcomes
	site     *clientsuite.Driver
	language string // of the site and the extras
	log      *os.File
}

// newStage starts the processes. They end with the namespaces.
func newStage(ctx context.Context, build Build, seed uint64, dir string) (s *stage, err error) {
	random := rand.New(rand.NewPCG(seed/RunsPerBatch, 2))
	s = &stage{scene: sceneOf(seed), build: build, random: random, adapters: map[string]*clientsuite.Driver{}}
	s.language = languages[random.IntN(len(languages))]
	if s.nodes == 0 {
		s.nodes = 3 + 2*random.IntN(2)
	}
	s.order = random.Perm(s.nodes)

	s.cluster, err = newCluster(build.Router, dir, s.nodes)
	if err != nil {
		return nil, err
	}
	if s.prepare != nil {
		if err := s.prepare(s); err != nil {
			return nil, err
		}
	}

	if err := s.startNodes(ctx); err != nil {
		return nil, err
	}
	return s, s.startAdapters(ctx)
}

func (s *stage) startNodes(ctx context.Context) error {
	for _, node := range s.order {
		if node == s.victim() && s.isVictimHeldBack {
			continue
		}
		if err := s.cluster.startNode(node); err != nil {
			return err
		}
	}

	if err := s.cluster.awaitMesh(ctx); err != nil {
		return fmt.Errorf("the nodes do not form a cluster: %w", err)
	}
	return s.cluster.startProxies(ctx, s.victim())
}

func (s *stage) startAdapters(ctx context.Context) (err error) {
	s.log, err = os.Create(filepath.Join(s.cluster.dir, "adapters.log"))
	if err != nil {
		return err
	}

	for _, name := range append([]string{jsGuests, pythonGuests}, languages...) {
		if _, err := s.startAdapter(ctx, name, s.build.adapterCommand(name)); err != nil {
			return err
		}
	}

	command := s.cluster.network.Command(s.cluster.siteMachine(), s.build.adapterCommand(s.language)...)
	s.site, err = s.startAdapter(ctx, "site", command)
	return err
}

func (s *stage) startAdapter(ctx context.Context, name string, command []string) (*clientsuite.Driver, error) {
	ctx, cancel := context.WithTimeout(ctx, formTimeout)
	defer cancel()

	driver, err := clientsuite.StartDriver(ctx, clientsuite.Adapter{Name: name, Command: command}, s.log)
	if err == nil {
		s.adapters[name] = driver
	}
	return driver, err
}

// victim returns the node that every fault hits.
func (s *stage) victim() int { return s.order[0] }

// refuge returns a node that only a rolling restart stops, and that is on the larger side of every
// partition.
func (s *stage) refuge() int { return s.order[len(s.order)-1] }

func (s *stage) names(machines ...int) string {
	var names []string
	for _, machine := range machines {
		if machine == s.cluster.siteMachine() {
			names = append(names, "the site")
		} else {
			names = append(names, fmt.Sprint("n", machine+1))
		}
	}
	return strings.Join(names, " and ")
}

func (s *stage) String() string {
	return fmt.Sprintf("%s, %d nodes, site and extras in %s", s.name, s.nodes, s.language)
}

// An audience is notified of the steps of a scene. Its methods return when it has recorded them.
type audience interface {
	stepBegins(step)
	stepEnded(step)
}

// recoveryTime is how long an outage still counts after the nodes have reached each other, because
// clients and nginx retry with a backoff.
const recoveryTime = 5 * time.Second

// play plays the scene, and returns when the cluster is healthy again.
func (s *stage) play(ctx context.Context, a audience) error {
	for _, step := range append(s.steps(s), s.awaitMesh(recoveryTime)) {
		a.stepBegins(step)
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		a.stepEnded(step)

		if err := task.Pause(ctx, step.pause); err != nil {
			return err
		}
	}
	return nil
}
