package sim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

const (
	deviceStatusTopic = stateTopicPrefix + "device"
	deviceOnline      = 1
	deviceOffline     = 2
)

// unreadableScene crashes a whole durable cluster. The nodes that return first cannot read their
// stores. It covers the readiness request, stored testaments and the list of histories.
type unreadableScene struct {
	*World
	disks [3]durable.MemoryStorage
	rooms []string
}

func TestRestartWithUnreadableStores(t *testing.T) {
	for seed := range uint64(30) {
		s := new(unreadableScene)
		s.World = NewWorld(Options{Seed: seed, Nodes: len(s.disks), Durable: true})
		s.scenario = s
		s.healthHistory.world = s.World

		s.play()

		for _, v := range s.result().Violations {
			t.Errorf("seed %d: %s", seed, v)
		}
	}
}

func (s *unreadableScene) configure(p *process, c *simnode.Config) {
	c.Rules = historyRulesWith("wamp.session.add_testament")
	c.Durable = true
	c.Storage = &s.disks[p.site.index]
	c.Commit = p.commitToHealthyDisk
	c.ExpectedPeers = len(s.disks) - 1
	c.TopicHistories = route.TopicHistories{
		{Match: wamp.Prefix, Pattern: roomTopicPrefix, TopicLimits: route.TopicLimits{Events: roomHistoryCapacity}},
	}
	c.Frame = nil
}

func (s *unreadableScene) afterIteration(*process) {}

func (s *unreadableScene) onProcessExit(p *process) { p.checkNoFailure() }

func (s *unreadableScene) play() {
	if !s.startAndSettle() {
		return
	}
	s.announceDevice()
	s.checkNodes(deviceOnline, true)

	for _, host := range s.sites {
		host.process.kill()
	}

	unreadable := s.sites[:1+s.random.IntN(2)]
	for _, host := range unreadable {
		s.disks[host.index].Err = durable.ErrStorageUnreadable
		host.start()
	}
	s.advanceRandomTime(0, time.Minute)
	for _, host := range unreadable {
		if host.process.isServing {
			s.reportViolation("%v is ready although no node has read its store", host.process)
		}
	}

	if s.startAndSettle() {
		s.checkNodes(deviceOffline, false)
	}
}

// startAndSettle starts the remaining nodes, and reports whether all have become ready.
func (s *unreadableScene) startAndSettle() bool {
	s.startAll()
	isStarting := func(host *site) bool { return host.process == nil || !host.process.isServing }
	if !s.waitFor(nodesReadyTimeout, func() bool { return !slices.ContainsFunc(s.sites, isStarting) }) {
		s.reportViolation("not all nodes become ready")
		return false
	}

	s.advanceRandomTime(s.params.leaveGrace+5*time.Second, 30*time.Second)
	return true
}

// announceDevice follows the manual's recipe for a device's status, and publishes to each room.
func (s *unreadableScene) announceDevice() {
	c := s.connectJSON(pickRandom(s.random, s.sites), durableRealm)
	expectSuccess := func(reply []any) {
		if reply[0] == float64(wamp.Error) {
			s.reportViolation("the device's request fails: %v", reply)
		}
	}

	c.request(expectSuccess, wamp.Call,
		`{},"wamp.session.add_testament",[%q,[%d],{}],{"publish_options":{"retain":true}}`,
		deviceStatusTopic, deviceOffline)
	c.request(expectSuccess, wamp.Publish, `{"acknowledge":true,"retain":true},%q,[%d]`,
		deviceStatusTopic, deviceOnline)
	for i := range roomTopicCount {
		s.rooms = append(s.rooms, fmt.Sprint(roomTopicPrefix, i))
		c.request(expectSuccess, wamp.Publish, `{"acknowledge":true},%q,[0]`, s.rooms[i])
	}

	s.advanceRandomTime(3*time.Second, 5*time.Second)
}

func (s *unreadableScene) checkNodes(wantStatus int, mustBeComplete bool) {
	for _, host := range s.sites {
		var retained map[string]int
		s.connectJSON(host, durableRealm).readRetained(func(got map[string]int) { retained = got })
		s.waitFor(callTimeout, func() bool { return retained != nil })
		if got := retained[deviceStatusTopic]; got != wantStatus {
			s.reportViolation("%v has the device's status %d, want %d", host.process, got, wantStatus)
		}

		rooms, isComplete := s.listRooms(host.process.simNode)
		if isComplete && !slices.Equal(rooms, s.rooms) {
			s.reportViolation("%v lists %v as complete, want %v", host.process, rooms, s.rooms)
		}
		if mustBeComplete && !isComplete {
			s.reportViolation("%v has an incomplete list without a fault", host.process)
		}
	}
}

func (s *unreadableScene) listRooms(n *simnode.Node) (rooms []string, isComplete bool) {
	lister := metaapi.HistoryAdmin{Realms: n.Realms()}
	lister.ClusterLoop.RunOnClusterLoop = func(start func(*metaapi.Service, func(int, error))) (int, error) {
		result := errors.New("no response")
		n.Later(0, func() { start(n.Meta(), func(_ int, err error) { result = err }) })
		s.waitFor(callTimeout, func() bool { return result == nil })
		return 0, result
	}

	query := admin.HistoryTopicQuery{Realm: durableRealm, Prefix: roomTopicPrefix, Limit: roomTopicCount}
	page, err := lister.ListTopics(query)
	if err != nil {
		s.reportViolation("%s cannot list the histories: %v", n.Name(), err)
	}

	for _, t := range page.Topics {
		rooms = append(rooms, t.Topic)
	}
	return rooms, page.Complete
}
