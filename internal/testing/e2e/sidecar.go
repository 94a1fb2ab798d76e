//go:build unix

package e2e

import (
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Sidecar is a process of "kleeblatt sidecar".
type Sidecar struct {
	Process
	URL string // where programs connect
}

var sidecarURL = regexp.MustCompile(`"the sidecar is listening","url":"([^"]+)"`)

// StartSidecar starts a sidecar for the nodes, on a free port.
func StartSidecar(t *testing.T, nodes ...*Node) Sidecar {
	t.Helper()
	return StartSidecarWithPrefix(t, nil, nodes...)
}

// StartSidecarWithPrefix is like StartSidecar, with a command prefix such as ip netns exec.
func StartSidecarWithPrefix(t *testing.T, prefix []string, nodes ...*Node) Sidecar {
	t.Helper()
	args := slices.Concat(prefix, []string{Built(t, Build), "sidecar", "--listen", "ws://127.0.0.1:0/ws"})
	for _, node := range nodes {
		args = append(args, node.WS())
	}
	s := Sidecar{Process: StartProcess(t, "the sidecar", exec.Command(args[0], args[1:]...), syscall.SIGTERM)}

	Eventually(t, "the sidecar listens", func() bool { return sidecarURL.MatchString(s.Log.String()) })
	s.URL = sidecarURL.FindStringSubmatch(s.Log.String())[1]
	return s
}

// UnchangedPrograms are clients that neither reconnect nor use an extension. Each has a sidecar
// that starts with another node. Each publishes numbers, subscribes to those of the others, and
// serves a procedure.
type UnchangedPrograms struct {
	t        *testing.T
	programs []unchangedProgram
}

type unchangedProgram struct {
	name, topic, procedure string
	client                 *client.Client
	publisher              *Publisher
	received               *Recorder
}

// StartUnchangedPrograms starts one program for each node of the cluster.
func StartUnchangedPrograms(c *Cluster) *UnchangedPrograms {
	t := c.T
	t.Helper()
	var topics []string
	for _, node := range c.Nodes {
		topics = append(topics, TopicOf(node))
	}

	u := &UnchangedPrograms{t: t}
	for i, node := range c.Nodes {
		sidecar := StartSidecar(t, append([]*Node{node}, c.Others(node)...)...)
		serializer := []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[i%3]
		p := unchangedProgram{name: node.Name, topic: topics[i], procedure: "com.serve." + node.Name}
		p.client = Connect(t, client.Config{NoReconnect: true, Serializer: serializer}, sidecar.URL)
		p.received = Record(t, p.client, topics...)
		Register(t, p.client, p.procedure, wamp.Single, p.name)
		u.programs = append(u.programs, p)
	}

	for i := range u.programs {
		p := &u.programs[i]
		p.publisher = StartPublisher(t, p.client, p.topic, 5*PublishInterval)
	}
	u.AwaitTraffic()
	return u
}

// AwaitTraffic waits until each program receives new events from the others, and can call them.
func (u *UnchangedPrograms) AwaitTraffic() {
	u.t.Helper()
	u.eachPair(func(from, to *unchangedProgram) {
		to.received.Await("the program of "+to.name, from.topic, int(from.publisher.Last.Load())+1)
		Eventually(u.t, to.procedure+" responds to "+from.name, func() bool {
			got, err := Call(u.t, from.client, to.procedure)
			return err == nil && got == `["`+to.name+`"]`
		})
	})
}

// ExpectNoLoss stops the publishers. It checks that each program still has its first session, and
// has received every event of the others once and in order, and none of its own.
func (u *UnchangedPrograms) ExpectNoLoss() {
	u.t.Helper()
	for _, p := range u.programs {
		if _, err := p.publisher.Stop(); err != nil {
			u.t.Errorf("the program of %s could not publish: %v", p.name, err)
		}
		if err := p.client.Err(); err != nil {
			u.t.Errorf("the program of %s has lost its session: %v", p.name, err)
		}
		if own := p.received.numbers(p.topic); len(own) > 0 {
			u.t.Errorf("the program of %s has received its own events %v", p.name, own)
		}
	}

	u.eachPair(func(from, to *unchangedProgram) {
		to.received.ExpectComplete("the program of "+to.name, from.topic, 1, int(from.publisher.Last.Load()))
	})
}

func (u *UnchangedPrograms) eachPair(f func(from, to *unchangedProgram)) {
	for i := range u.programs {
		for k := range u.programs {
			if i != k {
				f(&u.programs[i], &u.programs[k])
			}
		}
	}
}
