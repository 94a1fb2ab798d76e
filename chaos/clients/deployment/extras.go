package deployment

import (
	"fmt"
	"maps"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
)

// The extras are participants that cost too much for every room, so each joins the scene that
// endangers it.

const (
	deviceCount = 2000
	devicePause = 6 * time.Second
	// deviceLogins is the number of devices that log in at the same time.
	deviceLogins = 25

	recipientCount = 3000
	notifierPause  = 10 * time.Millisecond

	jobPause = 20 * time.Millisecond
	// jobInspection is when a viewer lists the jobs: after the worker's move, but within the partition.
	jobInspection = 10 * time.Second

	// A scanner publishes more than a client remembers before it can notice a partition.
	scanBytes = 300_000.0
	scanCount = 24

	// A camera sends twice as much as the narrow line carries.
	frameBytes     = 100_000.0
	framePause     = time.Second * frameBytes / (2 * narrowLineRate)
	cameraDuration = 10 * time.Second
)

// ownAdapter starts an adapter for one extra, so that its load delays no other participant and its
// memory is measured alone. If that fails, so does the run.
func (r *room) ownAdapter(name, language string) string {
	if _, err := r.stage.startAdapter(r.ctx, name, r.stage.build.adapterCommand(language)); err != nil {
		r.problems = append(r.problems, err.Error())
		return language
	}
	return name
}

// addDevices adds more publishers than a subscriber's node remembers, and their collector.
func addDevices(r *room) {
	topic := r.topic("live")
	r.connect(r.stage.language, "collector", r.asService(r.allURLs(r.stage.refuge())), func(client *object) {
		r.subscribe(client, topic, nil)
	})

	adapter := r.ownAdapter("devices", "go") // the others need much more CPU time for so many clients
	started := 0

	var addNext func()
	addNext = func() {
		if started == deviceCount {
			return
		}

		started++
		r.connect(adapter, "device", asUser(r.allURLs(started)), func(client *object) {
			r.work = append(r.work, func() {
				r.repeat(devicePause, func(done func()) { r.publish(client, topic, nil, done) })
			})
			addNext()
		})
	}
	for range deviceLogins {
		addNext()
	}
}

// addNotifier adds a publisher that addresses each event to many users, one of which is connected.
func addNotifier(r *room) {
	topic := r.topic("notices")
	recipients := []any{"backend"}
	for len(recipients) < recipientCount {
		recipients = append(recipients, fmt.Sprintf("%016x-%016x", r.random.Uint64(), r.random.Uint64()))
	}

	r.connect(r.language(0), "recipient", r.asService(r.allURLs(r.anyNode())), func(client *object) {
		r.subscribe(client, topic, nil)
	})

	adapter := r.ownAdapter("publisher with recipient lists", r.stage.language)
	r.connect(adapter, "publisher with recipient lists", r.asService(r.allURLs(r.anyNode())), func(client *object) {
		r.work = append(r.work, func() {
			r.repeat(notifierPause, func(done func()) {
				r.publish(client, topic, fields{"eligible_authid": recipients}, done)
			})
		})
	})
}

// addJobs adds a worker that retains a value for each job and then clears it, and a viewer on the
// larger side. A cleared value that the viewer finds counts as older.
func addJobs(r *room) {
	prefix := r.topic("jobs.")
	isCleared := map[any]bool{}

	r.connect(r.stage.language, "worker", r.asService(r.allURLs(r.stage.victim())), func(client *object) {
		runJob := func(done func()) {
			topic := fmt.Sprint(prefix, r.lastNumber)
			r.publish(client, topic, fields{"retain": true}, func() {
				clear := r.send(client, "call", fields{"procedure": "kleeblatt.retained.clear", "args": []any{topic}})
				clear.onReply = func(reply fields) {
					isCleared[topic] = reply["error"] == nil
					done()
				}
			})
		}

		// A clear waits for the nodes beyond a partition, so several jobs run at once.
		r.work = append(r.work, func() {
			for range 8 {
				r.repeat(8*jobPause, runJob)
			}
		})
	})

	r.connect(r.language(0), "viewer", r.asService(r.allURLs(r.stage.refuge())), func(client *object) {
		inspect := func() {
			wasCleared := maps.Clone(isCleared)
			list := r.send(client, "call", fields{"procedure": "kleeblatt.retained.list", "args": []any{prefix}})
			list.onReply = func(reply fields) {
				for _, topic := range listedTopics(reply) {
					if wasCleared[topic] {
						r.outcomes.Add(clientcheck.EventsOf("viewer", "worker"), clientcheck.Older, 1)
					}
				}
			}
		}
		r.atScene = append(r.atScene, func() { r.later(jobInspection, inspect) })
	})
}

// listedTopics returns the topics in a reply to kleeblatt.retained.list.
func listedTopics(reply fields) (topics []any) {
	result, _ := reply["ok"].(fields)
	args, _ := result["args"].([]any)
	for _, arg := range args {
		page, _ := arg.(fields)
		events, _ := page["events"].([]any)
		for _, event := range events {
			event, _ := event.(fields)
			topics = append(topics, event["topic"])
		}
	}
	return topics
}

// addBulk connects a publisher of large events and their subscriber, and lets the publisher work
// when the scene begins.
func (r *room) addBulk(kind string, from, to int, work func(publish func(bytes float64))) {
	topic := r.topic(kind)
	adapter := r.ownAdapter(kind, r.stage.language)
	loginAt := func(node int) fields {
		login := r.asService(r.allURLs(node))
		login["serializer"] = "msgpack"
		return login
	}

	r.connect(adapter, "archive", loginAt(to), func(client *object) { r.subscribe(client, topic, nil) })
	r.connect(adapter, kind, loginAt(from), func(client *object) {
		publish := func(bytes float64) { r.publish(client, topic, nil, func() {}, fields{"$bytes": bytes}) }
		r.atScene = append(r.atScene, func() { work(publish) })
		r.lastWork = append(r.lastWork, func() { publish(0) })
	})
}

// addScanner adds a burst of large events on the smaller side, just after the cut.
func addScanner(r *room) {
	r.addBulk("scanner", r.stage.victim(), r.stage.refuge(), func(publish func(float64)) {
		r.later(200*time.Millisecond, func() {
			for range scanCount {
				publish(scanBytes)
			}
		})
		r.later(jobInspection, func() { publish(0) })
	})
}

// addCamera adds large events that cross the narrow line.
func addCamera(r *room) {
	r.addBulk("camera", r.stage.refuge(), r.stage.victim(), func(publish func(float64)) {
		for delay := time.Duration(0); delay < cameraDuration; delay += framePause {
			r.later(delay, func() { publish(frameBytes) })
		}
	})
}
