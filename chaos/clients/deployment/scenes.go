package deployment

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/internal/testing/task"
)

// A scene is what happens to the machines during a batch.
type scene struct {
	name  string
	nodes int // 0: three or five
	// prepare runs before the nodes start, and may be nil.
	prepare func(*stage) error
	// steps returns the scene's steps, which end with all machines running and connected.
	steps func(*stage) []step
	// extras join the first room of the batch.
	extras  []func(*room)
	notices clientcheck.Notices
}

// A step of a scene is an action, and the pause after it.
type step struct {
	name    string
	do      func(context.Context) error
	isFault bool // it begins or worsens an outage
	pause   time.Duration

	endsMajority bool // no side of the partition has half of the nodes afterwards
}

// The notices follow the table of faults in docs/build/recovery.md. The adapter reports the end of
// a session behind the sidecar as events_lost.
var (
	noticesOfAPartition = clientcheck.Notices{AfterFault: []string{"no_start"}}
	noticesOfACrash     = clientcheck.Notices{Always: []string{"crashed"}, AfterFault: []string{"no_start"}}
	noticesOfALoss      = clientcheck.Notices{
		Always:     []string{"crashed", "unreachable", "evicted", "out_of_order", "events_lost"},
		AfterFault: []string{"no_start"},
	}
	noticesOfAnAbsence = clientcheck.Notices{Always: []string{"evicted", "not_resumed"}}
)

// The scenes in which a node is cut off from most of the others.
const (
	sceneCutOff        = "cut-off node"
	sceneSplit         = "split of five nodes"
	sceneLongPartition = "long partition"
	sceneSiteOutage    = "outages of a site"
	sceneOverlap       = "overlapping faults"
)

var scenes = []scene{
	{name: "healthy nodes", steps: (*stage).stayHealthy, extras: []func(*room){addNotifier}},
	{name: sceneCutOff, nodes: 3, steps: (*stage).cutOffBriefly, notices: noticesOfAPartition},
	{
		name: "power loss", nodes: 3, steps: (*stage).losePower, notices: noticesOfALoss,
		extras: []func(*room){addDevices},
	},
	{
		name: sceneSplit, nodes: 5, prepare: (*stage).prepareSplit, steps: (*stage).split,
		notices: noticesOfAPartition, extras: []func(*room){addJobs, addScanner},
	},
	{name: "rolling restart", steps: (*stage).restartAll, notices: noticesOfAPartition},
	{name: "restart beside a dead machine", nodes: 3, steps: (*stage).restartBesideDead, notices: noticesOfALoss},
	{
		name:    sceneSiteOutage,
		nodes:   3,
		prepare: (*stage).locateSite,
		steps:   (*stage).cutOffSite,
		notices: noticesOfAPartition,
	},
	{name: "most machines dead", nodes: 3, steps: (*stage).loseMajority, notices: noticesOfALoss},
	{name: "killed node", steps: (*stage).killOne, notices: noticesOfACrash},
	{name: sceneLongPartition, steps: (*stage).cutOffLong, notices: noticesOfALoss},
	{
		name: "saturated line", nodes: 3, prepare: (*stage).narrowLine, steps: (*stage).saturate,
		notices: noticesOfAPartition, extras: []func(*room){addCamera},
	},
	{name: "joining node", prepare: (*stage).holdBackOne, steps: (*stage).join, notices: noticesOfAPartition},
	{name: "absent clients", steps: (*stage).takeSiteAway, notices: noticesOfAnAbsence},
	{name: sceneOverlap, nodes: 5, steps: (*stage).overlap, notices: noticesOfALoss},
}

// SceneOf returns the name of the scene that a seed plays.
func SceneOf(seed uint64) string { return sceneOf(seed).name }

func sceneOf(seed uint64) scene { return scenes[seed/RunsPerBatch%uint64(len(scenes))] }

// narrowLineRate is the rate of the saturated line, in bytes per second.
const narrowLineRate = 500_000

// restrictedRole denies the router's procedures, except those that a rule may have to allow for
// recovery.
const restrictedRole = `  restricted:
    - {uri: app., match: prefix, allow: publish}
    - {uri: kleeblatt., match: prefix, deny: call}
    - {uri: kleeblatt.session.resume, allow: call}
    - {uri: kleeblatt.session.last, allow: call}
    - {uri: kleeblatt.session.flush, allow: call}
    - {uri: kleeblatt.session.renew, allow: call}
`

// prepareSplit adds the role with deny rules. Its zones make the smaller side hold the victim's
// copies, so that it acknowledges events at once which only a repeat can save.
func (s *stage) prepareSplit() error {
	s.hasRestrictedRole = true

	s.cluster.zones = map[int]string{}
	for _, node := range s.order {
		s.cluster.zones[node] = "a"
	}
	s.cluster.zones[s.order[1]] = "b"

	user := "  - {authid: restricted, role: restricted, ticket: {file: secrets/backend.password}}\n"
	return errors.Join(s.cluster.addToConfig("roles", restrictedRole), s.cluster.addToConfig("users", user))
}

func (s *stage) locateSite() error {
	s.siteSharesOutage = true
	return nil
}

func (s *stage) narrowLine() error { return s.cluster.network.Narrow(s.victim(), narrowLineRate) }

func (s *stage) holdBackOne() error {
	s.isVictimHeldBack = true
	return nil
}

// seconds draws a duration.
func (s *stage) seconds(low, high float64) time.Duration {
	return time.Duration((low + s.random.Float64()*(high-low)) * float64(time.Second))
}

func action(name string, do func() error, pause time.Duration) step {
	return step{name: name, do: func(context.Context) error { return do() }, pause: pause}
}

func fault(name string, do func() error, pause time.Duration) step {
	s := action(name, do, pause)
	s.isFault = true
	return s
}

func nothing() error { return nil }

func (s *stage) cutOff(pause time.Duration, machines ...int) step {
	return fault("cut off "+s.names(machines...), func() error { return s.cluster.cutOff(machines...) }, pause)
}

func (s *stage) mend() step { return action("the partition ends", s.cluster.network.Mend, 0) }

func (s *stage) switchOff(node int, pause time.Duration) step {
	return fault(s.names(node)+" loses power", func() error { return s.cluster.switchOff(node) }, pause)
}

func (s *stage) switchOn(node int) step {
	return action(s.names(node)+" gets power", func() error { return s.cluster.switchOn(node) }, 0)
}

func (s *stage) kill(node int, pause time.Duration) step {
	return fault("kill "+s.names(node), func() error { return s.cluster.stopNode(node, syscall.SIGKILL) }, pause)
}

func (s *stage) start(node int) step {
	return action("start "+s.names(node), func() error { return s.cluster.startNode(node) }, 0)
}

func (s *stage) awaitMesh(pause time.Duration) step {
	return step{name: "wait until the nodes reach each other", do: s.cluster.awaitMesh, pause: pause}
}

// restart drains a node, and returns when it is back.
func (s *stage) restart(node int, pause time.Duration) []step {
	stop := action("stop "+s.names(node), func() error { return s.cluster.stopNode(node, syscall.SIGTERM) }, 0)
	return []step{stop, s.start(node), s.awaitMesh(pause)}
}

// suspendSite stops the process of the site's programs, as a laptop's sleep does.
func (s *stage) suspendSite(duration time.Duration) step {
	return step{name: "suspend the site's programs", isFault: true, do: func(ctx context.Context) error {
		if err := s.site.Suspend(); err != nil {
			return err
		}

		task.Pause(ctx, duration)
		return s.site.Resume()
	}}
}

func (s *stage) stayHealthy() []step { return []step{action("no fault", nothing, 20*time.Second)} }

func (s *stage) cutOffBriefly() []step {
	return []step{s.cutOff(s.seconds(10, 20), s.victim()), s.mend()}
}

func (s *stage) split() []step { return []step{s.cutOff(s.seconds(12, 20), s.order[:2]...), s.mend()} }

func (s *stage) cutOffLong() []step {
	minority := s.order[:1+s.random.IntN(len(s.order)/2)]
	return []step{s.cutOff(s.seconds(33, 45), minority...), s.mend()}
}

func (s *stage) losePower() []step {
	return []step{s.switchOff(s.victim(), s.seconds(18, 24)), s.switchOn(s.victim())}
}

func (s *stage) loseMajority() []step {
	return []step{
		s.switchOff(s.order[0], 0), s.switchOff(s.order[1], s.seconds(18, 24)),
		s.switchOn(s.order[0]), s.switchOn(s.order[1]),
	}
}

func (s *stage) killOne() []step {
	return []step{s.kill(s.victim(), s.seconds(2, 8)), s.start(s.victim())}
}

func (s *stage) restartAll() (steps []step) {
	for _, node := range s.order {
		steps = append(steps, s.restart(node, s.seconds(0, 2))...)
	}
	return steps
}

func (s *stage) restartBesideDead() []step {
	return slices.Concat(
		[]step{s.switchOff(s.victim(), s.seconds(13, 16))},
		s.restart(s.order[1], 7*time.Second),
		[]step{s.switchOn(s.victim())},
	)
}

func (s *stage) cutOffSite() (steps []step) {
	for range 3 {
		outage := s.cutOff(s.seconds(4, 9), s.victim(), s.cluster.siteMachine())
		steps = append(steps, outage, s.mend(), s.awaitMesh(6*time.Second))
	}
	return steps
}

// saturate only marks the time in which the camera sends.
func (s *stage) saturate() []step {
	return []step{fault("a camera fills the line to "+s.names(s.victim()), nothing, cameraDuration+10*time.Second)}
}

func (s *stage) join() []step { return []step{s.start(s.victim()), s.awaitMesh(8 * time.Second)} }

// takeSiteAway suspends the site's programs briefly, and then disconnects them for longer than
// their subscriptions are kept.
func (s *stage) takeSiteAway() []step {
	return []step{s.suspendSite(s.seconds(5, 15)), s.cutOff(s.seconds(35, 50), s.cluster.siteMachine()), s.mend()}
}

// overlap kills a node on either side of a partition.
func (s *stage) overlap() []step {
	killed := s.order[1+s.random.IntN(2)]
	kill := s.kill(killed, s.seconds(0, 4))
	kill.endsMajority = killed == s.order[2]

	return []step{
		s.cutOff(s.seconds(1, 8), s.order[:2]...), kill, s.start(killed),
		s.suspendSite(s.seconds(4, 12)), s.mend(),
	}
}
