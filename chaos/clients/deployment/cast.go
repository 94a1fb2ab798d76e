package deployment

import (
	"fmt"
	"time"
)

// The formats of a node's or proxy's URLs.
const (
	wsURL   = "ws://%s/ws"
	httpURL = "http://%s"
)

// The kinds of participants that intended.go names.
const (
	kindBackend         = "backend"
	kindEventSource     = "EventSource"
	kindLateEventSource = "new EventSource"
	kindOtherLibrary    = "other library"
	kindSitePage        = "page at the site"
)

// The pauses of the participants.
const (
	publisherPause = 300 * time.Millisecond
	backendPause   = 600 * time.Millisecond
	callerPause    = 600 * time.Millisecond
	scriptPause    = 5 * time.Second
)

const (
	callTimeoutMillis = 5000.0
	idlePagesPerRoom  = 3
	// roomsWithSite bounds the commands that wait for a suspended adapter, whose pipe is small.
	roomsWithSite = 4
)

// open connects the room's participants.
func (r *room) open() {
	r.addPublisher()
	r.addBackend()
	r.addPages()
	r.addGuests()
	r.addLatecomers()
	r.addService()
	r.addCallers()

	if r.index() < roomsWithSite {
		r.addSite()
	}
	if r.index() == 0 {
		for _, add := range r.stage.extras {
			add(r)
		}
	}
}

// language returns the adapter of a participant. Each offset gives all languages to each batch.
func (r *room) language(offset int) string { return languages[(r.index()+offset)%len(languages)] }

// anyNode returns the victim for about half of the participants, and otherwise any node.
func (r *room) anyNode() int {
	if r.random.IntN(3) == 0 {
		return r.stage.victim()
	}
	return r.random.IntN(r.stage.nodes)
}

// allURLs returns the URLs of all nodes, beginning with one.
func (r *room) allURLs(first int) []string { return r.stage.cluster.urls(wsURL, first) }

func (r *room) proxyURL(format string) []string {
	return []string{fmt.Sprintf(format, r.stage.cluster.proxyAddresses[r.index()])}
}

// asUser returns the login of a page.
func asUser(urls []string) fields { return fields{"urls": urls, "auth": fields{"token": true}} }

// asService returns the login of one of the application's own programs.
func (r *room) asService(urls []string) fields {
	return fields{"urls": urls, "auth": fields{"authid": "backend", "scram": r.stage.cluster.password}}
}

// publishNews lets a client publish to the room's main topic.
func (r *room) publishNews(client *object, pause time.Duration) {
	publish := func(done func()) { r.publish(client, r.topic("news"), nil, done) }

	r.work = append(r.work, func() { r.repeat(pause, publish) })
	r.lastWork = append(r.lastWork, func() {
		// A backend has an order only if it awaits each response.
		if client.pendingPublications == 0 {
			publish(func() {})
		}
	})
}

func (r *room) readNews(client *object) { r.subscribe(client, r.topic("news"), nil) }

// addPublisher adds a service that publishes the news and a retained value.
func (r *room) addPublisher() {
	urls := [][]string{
		r.allURLs(r.stage.victim()), r.allURLs(r.stage.order[1]), r.allURLs(r.anyNode()), r.proxyURL(wsURL),
	}[r.index()/len(languages)]

	kind, login := "publisher", r.asService(urls)
	if r.stage.hasRestrictedRole && r.index()%2 == 1 {
		kind = "publisher with deny rules"
		login["auth"] = fields{"authid": "restricted", "ticket": r.stage.cluster.password}
	}

	r.connect(r.language(0), kind, login, func(client *object) {
		r.publishNews(client, publisherPause)
		r.work = append(r.work, func() {
			r.repeat(2*publisherPause, func(done func()) {
				r.publish(client, r.topic("value"), fields{"retain": true}, done)
			})
		})
	})
}

// addBackend adds a backend that publishes over HTTP.
func (r *room) addBackend() {
	nodes, proxy := r.stage.cluster.urls(httpURL, r.stage.victim()), r.proxyURL(httpURL)
	variants := []struct {
		adapter, backend string
		urls             []string
	}{
		{jsGuests, "library", nodes}, {pythonGuests, "library", nodes},
		{jsGuests, "library", proxy}, {pythonGuests, "library", proxy},
		{jsGuests, "bare", proxy}, {jsGuests, "bare", proxy},
	}

	v := variants[r.index()%len(variants)]
	command := fields{"urls": v.urls, "backend": v.backend, "password": r.stage.cluster.password}
	r.connect(v.adapter, kindBackend, command, func(client *object) { r.publishNews(client, backendPause) })
}

// addPages adds the subscribers that use kleeblatt's clients, and pages that only stay connected.
func (r *room) addPages() {
	r.connect(r.language(1), "page", asUser(r.allURLs(r.anyNode())), r.readNews)
	r.connect(r.language(2), "page behind nginx", asUser(r.proxyURL(wsURL)), r.readNews)
	r.connect(r.language(r.index()/2), "follower", asUser(r.allURLs(r.anyNode())), func(client *object) {
		r.subscribe(client, r.topic("value"), fields{"get_retained": true})
	})

	for i := range idlePagesPerRoom {
		adapter, node := r.language(i), r.stage.refuge()
		if r.stage.siteSharesOutage {
			adapter, node = "site", r.stage.victim()
		}
		r.connect(adapter, "idle page", asUser(r.allURLs(node)), func(*object) {})
	}
}

// addGuests adds the subscribers that use other libraries.
func (r *room) addGuests() {
	r.addEventSource(kindEventSource)

	direct := fields{"urls": r.allURLs(r.anyNode()), "token": r.token("direct")}
	r.connect(jsGuests, kindOtherLibrary, direct, func(client *object) {
		r.subscribe(client, r.topic("news"), fields{"keep": false})
	})

	sidecar := fields{"urls": []string{fmt.Sprintf(wsURL, sidecarAddress)}, "token": r.token("legacy"), "sidecar": true}
	r.connect(jsGuests, "sidecar program", sidecar, r.readNews)
}

func (r *room) addEventSource(kind string) {
	r.connect(
		jsGuests,
		kind,
		fields{"urls": r.proxyURL(httpURL), "token": r.token("phone"), "eventsource": true},
		r.readNews,
	)
}

// addLatecomers opens a page just after the scene has begun, and an EventSource when the nodes have
// noticed a fault.
func (r *room) addLatecomers() {
	pageDelay := 500*time.Millisecond + r.upTo(3*time.Second)
	sourceDelay := 5*time.Second + r.upTo(3*time.Second)

	login := asUser(r.allURLs(r.stage.refuge()))
	login["wait"] = true

	r.atScene = append(r.atScene, func() {
		r.later(pageDelay, func() { r.connect(r.language(0), "new page", login, r.readNews) })
		r.later(sourceDelay, func() { r.addEventSource(kindLateEventSource) })
	})
}

// addSite adds a publisher and a page on the site's machine.
func (r *room) addSite() {
	urls := r.allURLs(r.stage.refuge())
	if r.stage.siteSharesOutage {
		urls = r.allURLs(r.stage.victim())
	}

	r.connect("site", kindSitePage, asUser(urls), r.readNews)
	r.connect("site", "publisher at the site", r.asService(urls), func(client *object) {
		r.publishNews(client, 2*publisherPause)
	})
}

func (r *room) procedure() string { return fmt.Sprint("app.api.r", r.index()) }

// addService adds a service, and replaces it during the scene as a deployment does.
func (r *room) addService() {
	first, second := r.anyNode(), r.anyNode()
	delay := r.upTo(10 * time.Second)

	r.serve(r.language(0), first, func(old, registration *object) {
		retire := func(_, _ *object) {
			r.send(registration, "drain", fields{"timeout": callTimeoutMillis}).onReply = func(fields) {
				r.send(old, "close", fields{})
			}
		}
		r.atScene = append(r.atScene, func() {
			r.later(delay, func() { r.serve(r.language(1), second, retire) })
		})
	})
}

// serve starts a replica of the service, which returns its argument.
func (r *room) serve(language string, node int, onRegistered func(client, registration *object)) {
	login := r.asService(r.allURLs(node))
	login["wait"] = true

	r.connect(language, "service", login, func(client *object) {
		registration := r.send(client, "register",
			fields{"procedure": r.procedure(), "options": fields{"invoke": "roundrobin"}, "unretried": true})

		registration.onReply = ifSucceeded(func() { onRegistered(client, registration) })
		registration.onEvent = func(event fields) {
			if args, _ := event["args"].([]any); event["event"] == "invocation" && len(args) > 0 {
				r.answer(registration, event, args[0])
			}
		}
	})
}

// addCallers adds a page that keeps calling the service, and a script that connects for each call.
func (r *room) addCallers() {
	r.connect(r.language(1), "caller", asUser(r.allURLs(r.anyNode())), func(client *object) {
		r.work = append(r.work, func() {
			r.repeat(callerPause, func(done func()) { r.call(client, done) })
		})
	})

	login := asUser(r.allURLs(r.stage.victim()))
	login["wait"] = true

	runScript := func(done func()) {
		r.connect(r.language(2), "script", login, func(client *object) {
			r.call(client, func() {
				r.send(client, "close", fields{})
				done()
			})
		})
	}
	r.work = append(r.work, func() { r.repeat(scriptPause, runScript) })
}

func (r *room) call(client *object, done func()) {
	call := r.send(client, "call", fields{
		"procedure": r.procedure(), "args": []any{r.nextNumber()}, "options": fields{"timeout": callTimeoutMillis},
	})
	call.onReply = func(fields) { done() }
}
