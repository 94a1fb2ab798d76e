package node

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// Questions: the cluster loop of one node asks that of another and gets its answer, or learns in time that there
// will be none. A new one is a wire.QuestionKind and a line in answerers.

const (
	// questionsMax bounds the questions to one node that wait for their answers. Each is a call of a client,
	// or a step of one, and holds a closure and a number. Further questions fail at once.
	questionsMax = 4096
	// answerBytesMax bounds an answer, so that it fits a frame of the link as any WAMP message does.
	answerBytesMax = 16 << 20
	// questionWait is how long another node may take to answer where nothing else is said: a node that has
	// lost its path is suspect within a second or so, and questions to it fail then.
	questionWait = 2 * time.Second
)

// answerers answer questions of other nodes, on the cluster loop. The question's bytes are valid during the call.
// reply has to be called once, then or later, on the cluster loop; ok false says that there is no answer. It
// takes the answer over.
var answerers map[wire.QuestionKind]func(o *cluster, from *peer, question []byte, reply func(answer []byte, ok bool))

func init() { // they ask in turn, which would make a circle of the table
	answerers = map[wire.QuestionKind]func(o *cluster, from *peer, question []byte, reply func(answer []byte, ok bool)){
		wire.QuestionPing: func(_ *cluster, _ *peer, question []byte, reply func([]byte, bool)) {
			reply(slices.Clone(question), true)
		},
		wire.QuestionPartial:   (*cluster).questionPart,
		wire.QuestionHistory:   (*cluster).questionHistory,
		tables.QuestionEstate:  (*cluster).questionEstate,
		tables.QuestionLeaving: (*cluster).questionLeaving,
		tables.QuestionAway:    (*cluster).questionAway,

		worker.QuestionConnection: (*cluster).questionConnection,
		questionSettings:          (*cluster).questionSettings,
		questionSessions:          (*cluster).questionSessions,
		questionEnd:               (*cluster).questionEnd,
		// Kinds 64 to 67 belong to release 0.2, and must not be used again.
	}
}

// questions are those that other nodes have not answered yet, the oldest first. The zero value has none.
type questions struct {
	number uint64
	open   []question
	dueAt  int64 // the earliest deadline, 0 if there is none
}

type question struct {
	number uint64
	to     *peer
	due    int64
	done   func(answer []byte, ok bool)
}

// askNode asks another node. done is called exactly once, on the cluster loop, perhaps before askNode returns. It
// gets the answer, which is valid during the call. ok is false if the node cannot be reached, does not know
// the question, or has not answered in time. The node may have carried the question out even then, unless it
// could not be reached from the beginning.
func (o *cluster) askNode(p *peer, kind wire.QuestionKind, body []byte, wait time.Duration, done func(answer []byte, ok bool)) {
	q := &o.questions
	if !p.asked() || q.count(p) >= questionsMax {
		done(nil, false)
		return
	}
	q.number++
	due := o.h.loop.Now() + int64(wait)
	q.open = append(q.open, question{number: q.number, to: p, due: due, done: done})
	q.dueAt = earlier(q.dueAt, due)
	p.send(q.number, wire.AppendQuestion(nil, &wire.Question{Number: q.number, Kind: kind, Rest: body}))
}

// askAll asks every other node of the cluster. each is called for each answer, in no order; done once all
// have answered or the time is over. complete says that no node is missing: not one that is asked and silent,
// nor one that is cut off and may still have sessions.
func (o *cluster) askAll(kind wire.QuestionKind, body []byte, wait time.Duration, each func(answer []byte), done func(complete bool)) {
	o.askThose(kind, body, wait, everyNode, each, done)
}

func everyNode(*peer) bool { return true }

// askThose asks the nodes that wanted says; complete is about them alone.
func (o *cluster) askThose(kind wire.QuestionKind, body []byte, wait time.Duration, wanted func(*peer) bool, each func(answer []byte), done func(complete bool)) {
	complete := true
	o.askByName(kind, body, wait, wanted, func(_ string, answer []byte, ok bool) {
		if ok {
			each(answer)
		}
		complete = complete && ok
	}, func() { done(complete) })
}

// askByName is askThose for a caller that wants to know which nodes are missing: for these ok is false.
func (o *cluster) askByName(kind wire.QuestionKind, body []byte, wait time.Duration, wanted func(*peer) bool, each func(node string, answer []byte, ok bool), done func()) {
	left := 1
	over := func() {
		if left--; left == 0 {
			done()
		}
	}
	for _, p := range o.places() {
		switch {
		case p == nil || !wanted(p):
		case p.asked():
			left++
			o.askNode(p, kind, body, wait, func(answer []byte, ok bool) {
				each(p.name, answer, ok)
				over()
			})
		case p.missing():
			each(p.name, nil, false)
		}
	}
	over()
}

// asked says whether questions go to the node: it is routed to.
func (p *peer) asked() bool { return p.state == gossip.Reachable || p.state == gossip.Suspect }

// missing says that the node cannot be asked although it may have sessions: it has yet to be reached, or is
// cut off, for however long. If its host refuses connections, the node is not cut off but dead, and its
// sessions are over after the usual time.
func (p *peer) missing() bool {
	dead := p.refused && p.state != gossip.Hidden
	return !p.asked() && p.state != gossip.Buried && (p.alive || p.cut && !dead)
}

func (q *questions) count(p *peer) (n int) {
	for i := range q.open {
		if q.open[i].to == p {
			n++
		}
	}
	return n
}

// fromCluster takes a question or an answer of another node's cluster loop.
func (o *cluster) fromCluster(p *peer, frame []byte) {
	q, err := wire.ParseQuestion(frame)
	switch {
	case err != nil:
		o.n.log.Error("cannot decode a request from a peer", "node", p.name, "err", err)
	case q.Answer:
		o.answered(p, &q)
	default:
		o.questioned(p, &q)
	}
}

func (o *cluster) questioned(p *peer, q *wire.Question) {
	number := q.Number
	reply := func(answer []byte, ok bool) {
		if o.slots[p.slot] != p {
			return // it has lost its place meanwhile
		}
		if len(answer) > answerBytesMax {
			answer, ok = nil, false
		}
		p.send(number, wire.AppendQuestion(nil, &wire.Question{Number: number, Answer: true, OK: ok, Rest: answer}))
	}
	if f := answerers[q.Kind]; f != nil {
		f(o, p, q.Rest, reply)
	} else { // of a later version
		reply(nil, false)
	}
}

func (o *cluster) answered(p *peer, a *wire.Question) {
	q := &o.questions
	i, known := slices.BinarySearchFunc(q.open, a.Number, func(x question, n uint64) int {
		switch {
		case x.number < n:
			return -1
		case x.number > n:
			return 1
		}
		return 0
	})
	if !known || q.open[i].to != p {
		return // too late
	}
	done := q.open[i].done
	q.open = slices.Delete(q.open, i, i+1)
	if len(q.open) == 0 {
		q.dueAt = 0
	}
	done(a.Rest, a.OK)
}

// giveUp ends the questions that over says.
func (q *questions) giveUp(over func(*question) bool) {
	var gone []question
	q.dueAt = 0
	q.open = slices.DeleteFunc(q.open, func(x question) bool {
		if over(&x) {
			gone = append(gone, x)
			return true
		}
		q.dueAt = earlier(q.dueAt, x.due)
		return false
	})
	for i := range gone {
		gone[i].done(nil, false)
	}
}

// questionsLost ends the questions to a node whose calls fail.
func (o *cluster) questionsLost(p *peer) {
	if len(o.questions.open) > 0 {
		o.questions.giveUp(func(q *question) bool { return q.to == p })
	}
}

// questionsDue ends those whose time is over.
func (o *cluster) questionsDue(now int64) {
	if at := o.questions.dueAt; at != 0 && now >= at {
		o.questions.giveUp(func(q *question) bool { return now >= q.due })
	}
}
