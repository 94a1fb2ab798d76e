package clientcheck

import "time"

// A Measure counts something that a user notices, whether or not a rule allows it.
type Measure string

// The measures. The first five count the events of a handler.
const (
	Missing   Measure = "missing"   // acknowledged after the handler's confirmation, and never delivered
	Late      Measure = "late"      // delivered more than MaxDelay after its publication
	Repeated  Measure = "repeated"  // delivered again
	Older     Measure = "older"     // acknowledged before the subscription, which has not requested the past
	Reordered Measure = "reordered" // first delivered after a later one of its publisher
	Gaps      Measure = "notices"
	Moves     Measure = "moves"  // further sessions of one of kleeblatt's clients
	Closes    Measure = "closes" // ended sessions of another library
	Failed    Measure = "failed" // calls and publications
	Tokens    Measure = "tokens" // requests after a client's first
)

// MaxDelay is the longest delay of an event that is not late.
const MaxDelay = 3 * time.Second

// Outcomes has the measures of each kind of participant. Events count for the kind that [EventsOf]
// returns.
type Outcomes map[string]map[Measure]int

// Add adds to a measure. It also records a kind if n is 0.
func (o Outcomes) Add(kind string, m Measure, n int) {
	if o[kind] == nil {
		o[kind] = map[Measure]int{}
	}
	o[kind][m] += n
}

// Merge adds all measures of other.
func (o Outcomes) Merge(other Outcomes) {
	for kind, measures := range other {
		for m, n := range measures {
			o.Add(kind, m, n)
		}
	}
}

// EventsOf names the events that one kind of subscriber gets from one kind of publisher.
func EventsOf(subscriber, publisher string) string { return subscriber + " < " + publisher }

// SetTime sets the time of the following inputs. Only the outcomes depend on it.
func (c *Checker) SetTime(sinceStart time.Duration) { c.clock = sinceStart }

func (cl *client) kind() string { return text(cl.connect.fields["kind"]) }

func (c *Checker) count(cl *client, m Measure) { c.counts.Add(cl.kind(), m, 1) }

func (c *Checker) countEvent(cmd *command, event string, fields Fields) {
	cl := cmd.client
	switch event {
	case "gap":
		c.count(cl, Gaps)
	case "lost":
		if fields["uri"] != nil {
			c.count(cl, Closes)
		}
	case "connected":
		cl.sessions++
		if cl.sessions > 1 {
			c.count(cl, Moves)
		}
	case "token":
		cl.tokens++
		if cl.tokens > 1 {
			c.count(cl, Tokens)
		}
	}
}

// Outcomes returns what the run has cost each kind of participant. Call it when the run has
// settled, because events in flight count as missing.
func (c *Checker) Outcomes() Outcomes {
	outcomes := Outcomes{}
	outcomes.Merge(c.counts)

	for _, cmd := range c.commands {
		switch {
		case cmd.op == "connect":
			outcomes.Add(cmd.client.kind(), Failed, 0)
		case cmd.handler != nil:
			cmd.handler.countDeliveries(outcomes)
			c.countMissing(cmd.handler, outcomes)
		}
	}
	return outcomes
}

func (h *handler) countDeliveries(outcomes Outcomes) {
	asksForPast := h.option("get_retained") == true || h.option("last") != nil
	latest := map[*client]moment{} // of each publisher's events so far

	for _, d := range h.deliveries {
		p := d.publication
		kind := EventsOf(h.client.kind(), p.client.kind())
		precedesSubscription := p.succeeded && p.repliedAt < h.issuedAt
		outcomes.Add(kind, Missing, 0)

		switch {
		case h.firstDelivery[p].at != d.at:
			outcomes.Add(kind, Repeated, 1)
			continue
		case precedesSubscription && !asksForPast:
			outcomes.Add(kind, Older, 1)
		case !precedesSubscription && d.delay > MaxDelay:
			outcomes.Add(kind, Late, 1)
		}

		if p.issuedAt < latest[p.client] {
			outcomes.Add(kind, Reordered, 1)
		}
		latest[p.client] = max(latest[p.client], p.issuedAt)
	}
}

func (c *Checker) countMissing(h *handler, outcomes Outcomes) {
	if !h.isOpen() {
		return
	}

	for _, p := range c.publications {
		isDue := p.isAccepted() && p.issuedAt > h.repliedAt && h.receives(p)
		if isDue && !h.has(p) && !c.hasNewerValue(h, p) {
			outcomes.Add(EventsOf(h.client.kind(), p.client.kind()), Missing, 1)
		}
	}
}
