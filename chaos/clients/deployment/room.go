package deployment

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/certs"
)

type fields = clientsuite.Fields

// maxTranscriptLine keeps recipient lists out of a transcript.
const maxTranscriptLine = 400

// A room is the run of one seed: participants with their own topics, and the checker of what they
// see.
type room struct {
	*performance
	seed    uint64
	random  *rand.Rand
	checker *clientcheck.Checker
	// outcomes are those that the checker cannot count.
	outcomes   clientcheck.Outcomes
	transcript bytes.Buffer
	problems   []string // other than the checker's

	objectCount int
	lastNumber  float64

	isWorking, hasPublishedRound bool
	// The participants add to these while they connect.
	work     []func() // begins when all rooms have connected
	atScene  []func() // begins with the scene
	lastWork []func() // publishes once more, after the scene
}

// An object is a command to an adapter, and whatever it has created.
type object struct {
	name    string
	adapter *clientsuite.Driver
	id      int
	client  *object

	// These count for a client.
	sessions, pendingPublications int
	// onReply and onEvent may be nil.
	onReply func(reply fields)
	onEvent func(event fields)
}

func newRoom(p *performance, seed uint64) *room {
	return &room{
		performance: p,
		seed:        seed,
		random:      rand.New(rand.NewPCG(seed, 3)),
		checker:     clientcheck.New(p.stage.notices),
		outcomes:    clientcheck.Outcomes{},
	}
}

// index returns the room's position in a whole batch. Participants vary with it, so that each batch
// has all variants.
func (r *room) index() int { return int(r.seed % RunsPerBatch) }

func (r *room) topic(name string) string { return fmt.Sprintf("app.room.r%d.%s", r.index(), name) }

func (r *room) nextNumber() float64 {
	r.lastNumber++
	return r.lastNumber
}

// token stands for the application's token endpoint. The checker counts the clients' requests.
func (r *room) token(user string) string {
	now := time.Now().Unix()
	claims := fmt.Sprintf(`{"iss":"app","aud":"kleeblatt","sub":%q,"iat":%d,"exp":%d,"rooms":["r%d"]}`,
		user, now, now+900, r.index())
	return certs.Token(r.stage.cluster.tokenSecret, claims)
}

func (r *room) note(text string) {
	fmt.Fprintf(&r.transcript, "%8.3f  %.*s\n", r.loop.now.Seconds(), maxTranscriptLine, text)
}

func (r *room) noteFields(name, kind string, f fields) {
	text, _ := json.Marshal(f)
	r.note(fmt.Sprintf("    %s %s %s", name, kind, text))
}

// connect creates a client of some kind. It calls onConnected if that succeeds.
func (r *room) connect(adapter, kind string, command fields, onConnected func(client *object)) {
	r.objectCount++
	client := &object{name: fmt.Sprintf("%s %d (%s)", kind, r.objectCount, adapter), adapter: r.stage.adapters[adapter]}
	client.client = client
	client.onReply = ifSucceeded(func() { onConnected(client) })

	command = maps.Clone(command)
	command["op"] = "connect"
	command["kind"] = kind
	command["realm"] = "realm1"
	command["user"] = fmt.Sprintf("r%d-user%d", r.index(), r.objectCount)

	client.onEvent = func(event fields) {
		if event["event"] == "token" {
			r.answer(client, event, r.token(command["user"].(string)))
		}
	}
	r.start(client, nil, command)
}

// send sends a command to an object.
func (r *room) send(to *object, op string, command fields) *object {
	r.objectCount++
	o := &object{
		name:    fmt.Sprintf("%s/%s%d", to.client.name, op, r.objectCount),
		adapter: to.adapter,
		client:  to.client,
	}

	command = maps.Clone(command)
	command["op"] = op
	r.start(o, to, command)
	return o
}

func (r *room) start(o, target *object, command fields) {
	recorded := maps.Clone(command)
	if target != nil {
		command["on"] = target.id
		recorded["on"] = target.name
	}

	r.noteFields(o.name, "command", recorded)
	r.checker.SetTime(r.loop.now)
	r.checker.Command(o.name, recorded)

	o.id = o.adapter.Start(command, func(output fields) {
		r.loop.post(func() { r.receive(o, output) })
	})
}

// answer lets a callback return a value.
func (r *room) answer(o *object, event fields, value any) {
	o.adapter.Send(fields{"op": "return", "ref": event["ref"], "value": value})
}

func (r *room) receive(o *object, output fields) {
	r.checker.SetTime(r.loop.now)

	event, isEvent := output["event"].(string)
	if !isEvent {
		r.noteFields(o.name, "reply", output)
		r.checker.Reply(o.name, output)
		if o.onReply != nil {
			o.onReply(output)
		}
		return
	}

	r.noteFields(o.name, event, output)
	switch event {
	case "connected":
		o.sessions++
		r.checker.SessionChanged(o.name)
	case "lost":
		r.checker.Interrupted(o.name)
	}

	r.checker.Event(o.name, event, output)
	if o.onEvent != nil {
		o.onEvent(output)
	}
}

// orEmpty keeps null out of a command.
func orEmpty(options fields) fields {
	if options == nil {
		return fields{}
	}
	return options
}

func ifSucceeded(f func()) func(reply fields) {
	return func(reply fields) {
		if reply["error"] == nil {
			f()
		}
	}
}

// publish publishes the next number, and calls done at the reply. further follows the number.
func (r *room) publish(client *object, topic string, options fields, done func(), further ...any) {
	number := r.nextNumber()
	args := append([]any{number}, further...)
	publication := r.send(client, "publish", fields{"topic": topic, "args": args, "options": orEmpty(options)})

	r.checker.Sent(topic, int(number), client.sessions)
	client.pendingPublications++

	publication.onReply = func(fields) {
		client.pendingPublications--
		r.checker.Sent(topic, int(number), client.sessions)
		done()
	}
}

func (r *room) subscribe(client *object, topic string, options fields) *object {
	return r.send(client, "subscribe", fields{"topic": topic, "options": orEmpty(options)})
}

// repeat runs a task again and again until the scene ends, with a pause after each time. The first
// time is at a random point of that pause.
func (r *room) repeat(pause time.Duration, task func(done func())) {
	var next func()
	next = func() {
		if r.isWorking {
			task(func() { r.loop.after(pause, next) })
		}
	}
	r.loop.after(r.upTo(pause), next)
}

// upTo draws a duration.
func (r *room) upTo(limit time.Duration) time.Duration {
	return time.Duration(r.random.Int64N(int64(limit)))
}

// later runs a function after a delay, unless the scene has ended by then.
func (r *room) later(delay time.Duration, f func()) {
	r.loop.after(delay, func() {
		if r.isWorking {
			f()
		}
	})
}

func (r *room) isReady() bool { return len(r.checker.Unanswered()) == 0 }

func (r *room) isSettled() bool { return len(r.checker.Outstanding()) == 0 }

func (r *room) startWork() {
	r.isWorking = true
	runAll(r.work)
}

func (r *room) onSceneBegins() { runAll(r.atScene) }

// publishRound gives each handler a later event, unless the room already has all that it needs.
func (r *room) publishRound() {
	if r.hasPublishedRound && r.isSettled() {
		return
	}

	r.hasPublishedRound = true
	runAll(r.lastWork)
}

func runAll(functions []func()) {
	for _, f := range functions {
		f()
	}
}
