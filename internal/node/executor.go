package node

import (
	"context"
	"errors"
	"log/slog"
	"time"
	"unsafe"

	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	// mailboxBytesMax is what may wait in a worker's mailbox before the sessions that fill it are not read: a
	// turn's worth of reading from many sockets. A receiver that asks its publishers to wait has to have room
	// for what lies in the mailboxes on the way.
	mailboxBytesMax = 1 << 20
	// mailboxRetryAfter is how soon a source that was paused for a full mailbox looks again.
	mailboxRetryAfter = int64(time.Millisecond)
	// windowsEvery is how often the links' windows are added up: what comes in between is a turn's reading at
	// line speed.
	windowsEvery = int64(10 * time.Millisecond)
	// warnEvery bounds what strangers can write into the log.
	warnEvery = int64(time.Minute)
	// closeLinger is how long a closing connection may take to read what is queued for it.
	closeLinger = 2 * time.Second
)

// Why a connection is not read; it is read again when no reason is left.
const (
	pausedByWorker  uint8 = 1 << iota // the worker asked for it: a receiver is behind, or a link's lane is full
	pausedByMailbox                   // another worker's mailbox is full
)

// executor drives one worker on one loop: it turns what the transport reports into the worker's inputs and carries
// out the worker's effects. Everything but its mailbox belongs to the loop's goroutine.
type executor struct {
	n       *Node
	index   uint8
	loop    transport.Loop
	worker  *worker.Worker
	cluster *cluster // on executor 0 only
	box     mailbox

	m       machine[worker.Input, worker.Effect]
	message worker.Input // a client's message and
	frame   worker.Input // a frame of another node: the inputs that there are most of
	mails   []mail       // the slice to swap with the mailbox

	posts           []*frameBatch // by worker; what goes to other workers at the end of the turn
	forward         *frameBatch   // what goes to other nodes at the end of the turn
	outCluster      []mail        // proposals for the cluster loop, in order, ahead of forward
	outClusterBytes int64         // what they will count for in its mailbox
	paused          map[transport.ConnID]uint8
	urgent          bool             // the message that is being sent is a reply
	source          transport.ConnID // the connection whose message is being handled
	blocked         []transport.ConnID
	wakeAt          int64
	retryAt         int64
	late            lateness
	visitors        []visitor // by the connection's slot
	seats           []seat    // what judges the worker's messages
}

func newExecutor(n *Node, index int, loop transport.Loop) *executor {
	h := &executor{n: n, index: uint8(index), loop: loop, paused: map[transport.ConnID]uint8{}}
	h.posts = make([]*frameBatch, n.workers)
	h.worker = worker.NewWorker(n.workerConfig(index, loop.Now()))
	h.message.Kind, h.frame.Kind = worker.InMessage, worker.InFrame
	h.m = machine[worker.Input, worker.Effect]{step: h.worker.Step, exec: h.exec}
	if n.plugins.own != nil || len(n.plugins.running) > 0 {
		h.seat(n.plugins.running)
	}
	return h
}

// executorOf is the one whose worker has a session of this node: session ids say which.
func (n *Node) executorOf(session uint64) *executor {
	return n.executors[session%uint64(len(n.executors))]
}

// step feeds one input to the worker.
func (h *executor) step(in worker.Input) {
	in.Now = h.loop.Now()
	h.m.feed(in)
}

// feedOften is h.m.feedAt without its detours, for what there is most of.
func (h *executor) feedOften(in *worker.Input) {
	m := &h.m
	if m.busy {
		m.feedAt(in)
		return
	}
	m.busy = true
	m.fx = h.worker.Step(in, m.fx[:0])
	for i := range m.fx {
		h.exec(&m.fx[i])
	}
	if len(m.pending) > 0 {
		m.goOn()
	}
	m.busy = false
}

func (h *executor) exec(e *worker.Effect) {
	switch e.Kind {
	case worker.FxSend:
		h.urgent = e.Urgent
		h.loop.Send(transport.ConnID(e.Conn), e.Bytes, e.Urgent)
		h.urgent = false
	case worker.FxFanout:
		h.loop.Fanout(connIDs(e.Conns), e.Bytes)
	case worker.FxPost:
		h.post(e)
	case worker.FxForward:
		if h.forward == nil {
			h.forward = h.n.pool.Get()
		}
		h.forward.Append(frameAddr{To: e.Nodes, Lane: e.Lane}, e.Bytes)
		if h.cluster == nil {
			h.crowd(h.n.executors[0], int64(h.forward.Bytes()))
		}
	case worker.FxPropose:
		// the worker's memory: copied, its strings are immutable
		h.tellCluster(mail{kind: mailPropose, op: *e.Op, token: e.Token})
	case worker.FxSession:
		h.tellCluster(mail{kind: mailSession, op: *e.Op})
	case worker.FxQuery:
		h.tellCluster(mail{kind: mailAsk, ask: e.Query, token: e.Token})
	case worker.FxPause:
		h.pause(transport.ConnID(e.Conn), pausedByWorker)
	case worker.FxResume:
		h.resume(transport.ConnID(e.Conn), pausedByWorker)
	case worker.FxClose:
		h.end(transport.ConnID(e.Conn), e)
	case worker.FxReset:
		h.loop.Reset(transport.ConnID(e.Conn))
	case worker.FxLimit:
		h.loop.SetLimit(transport.ConnID(e.Conn), int(e.N))
	case worker.FxWakeAt:
		h.wakeAt = earlier(h.wakeAt, e.N)
	case worker.FxEnded:
		h.n.ended(e.End, h.visitor(transport.ConnID(e.Conn)), h.loop.Now())
	case worker.FxJudged:
		h.n.judged(h.worker.Judgement(e), h.visitor(transport.ConnID(e.Conn)))
	case worker.FxLog:
		h.n.log.Log(context.Background(), slog.Level(e.Level), e.Text, "worker", h.index)
	}
}

// end closes a connection for its worker.
func (h *executor) end(c transport.ConnID, e *worker.Effect) {
	switch {
	case e.GoingAway:
		transport.CloseGoingAway(h.loop, c, closeLinger)
	case e.N > 0: // the client may close first
		h.loop.Part(c, time.Duration(e.N))
	case e.Text != "":
		var msg []byte
		if h.source == c {
			msg = h.message.Bytes
		}
		h.loop.Refuse(c, closeLinger, msg, e.Text)
	default:
		h.loop.Close(c, closeLinger)
	}
}

// connIDs is the same slice under transport's name: both are the number that the transport gave out.
func connIDs(cs []worker.Conn) []transport.ConnID {
	return unsafe.Slice((*transport.ConnID)(unsafe.SliceData(cs)), len(cs))
}

func (h *executor) post(e *worker.Effect) {
	b := h.posts[e.Worker]
	if b == nil {
		b = h.n.pool.Get()
		h.posts[e.Worker] = b
	}
	b.Append(frameAddr{}, e.Bytes)
	h.crowd(h.n.executors[e.Worker], int64(b.Bytes()))
}

// crowd stops reading the connection whose message is being handled when more gathers for an executor than its
// mailbox should hold.
func (h *executor) crowd(to *executor, gathered int64) {
	if h.source == 0 || to.box.bytes.Load()+gathered <= mailboxBytesMax || h.paused[h.source]&pausedByMailbox != 0 {
		return
	}
	h.pause(h.source, pausedByMailbox)
	h.blocked = append(h.blocked, h.source)
	h.retryAt = h.loop.Now() + mailboxRetryAfter
}

// tellCluster hands what a worker wants of the cluster loop over: at once where it is this one, else at the end of
// the turn.
func (h *executor) tellCluster(l mail) {
	l.from = h.index
	if h.cluster != nil {
		h.cluster.hear(&l)
		return
	}
	h.outCluster = append(h.outCluster, l)
	h.outClusterBytes += l.weight()
	h.crowd(h.n.executors[0], h.outClusterBytes)
}

func (h *executor) pause(c transport.ConnID, why uint8) {
	if h.paused[c] == 0 {
		h.loop.Pause(c)
	}
	h.paused[c] |= why
}

func (h *executor) resume(c transport.ConnID, why uint8) {
	left, ok := h.paused[c]
	if !ok {
		return
	}
	if left &^= why; left != 0 {
		h.paused[c] = left
		return
	}
	delete(h.paused, c)
	h.loop.Resume(c)
}

// Opened implements transport.Handler.
func (h *executor) Opened(c transport.ConnID, info *transport.Info) {
	if info.Framing == transport.Link {
		h.cluster.linkOpened(c, info)
		return
	}
	h.remember(c, info)
	h.step(worker.Input{Kind: worker.InOpened, Conn: worker.Conn(c), Serializer: info.Serializer, MaxMessage: info.MaxMessage, Channel: channelOf(info)})
}

// Received implements transport.Handler.
func (h *executor) Received(c transport.ConnID, msg []byte) {
	if h.cluster != nil && h.cluster.isLink(c) {
		h.cluster.linkReceived(c, msg)
		return
	}
	h.source = c
	h.message.Now, h.message.Conn, h.message.Bytes = h.loop.Now(), worker.Conn(c), msg
	h.feedOften(&h.message)
	h.source = 0
}

// Closed implements transport.Handler.
func (h *executor) Closed(c transport.ConnID, err error) {
	if h.cluster != nil && h.cluster.isLink(c) {
		h.cluster.linkClosed(c, err)
		return
	}
	if h.n.ending.Load() {
		return
	}
	delete(h.paused, c)
	if errors.Is(err, transport.ErrMessageTooLarge) {
		h.n.count.tooLong.Add(1)
	}
	h.step(worker.Input{Kind: worker.InClosed, Conn: worker.Conn(c), Lost: err, On: timedOut(err)})
}

// DialFailed implements transport.Handler.
func (h *executor) DialFailed(tag uint64, err error) { h.cluster.dialFailed(tag, err) }

// Pressure implements transport.Handler.
func (h *executor) Pressure(c transport.ConnID, level transport.Level) {
	if h.cluster != nil && h.cluster.isLink(c) {
		h.cluster.linkPressure(c, level)
		return
	}
	h.step(worker.Input{Kind: worker.InPressure, Conn: worker.Conn(c), Level: uint8(level), On: h.urgent})
}

// Woken implements transport.Handler: it reads the mailbox.
func (h *executor) Woken() {
	h.mails = h.box.take(h.mails[:0])
	for i := range h.mails {
		h.open(&h.mails[i])
		h.mails[i] = mail{}
	}
}

func (h *executor) open(l *mail) {
	switch l.kind {
	case mailFrames:
		l.batch.Each(func(a *frameAddr, frame []byte) {
			h.step(worker.Input{Kind: worker.InFrame, Node: route.NodeSlot(a.From), Bytes: frame})
		})
		h.box.done(&h.n.pool, l.batch)
	case mailForward:
		h.cluster.send(l.batch)
		h.box.done(&h.n.pool, l.batch)
	case mailInput:
		h.step(l.input)
	case mailPropose, mailSession, mailAsk:
		h.cluster.hear(l)
		h.box.bytes.Add(-l.weight())
	case mailDo:
		l.do()
	}
}

// Turn implements transport.Handler: deadlines that passed, then everything that gathered for others leaves.
func (h *executor) Turn(now int64) (next int64, again bool) {
	h.late.turned(now)
	if h.wakeAt != 0 && now >= h.wakeAt {
		h.wakeAt = 0
		h.step(worker.Input{Kind: worker.InTick})
	}
	if h.retryAt != 0 && now >= h.retryAt {
		h.retryMailboxes(now)
	}
	if h.cluster != nil {
		next, again = h.cluster.turn(now) // it may step the worker, whose deadlines are read afterwards
	}
	h.handOver()
	h.late.due = earlier(next, earlier(h.wakeAt, h.retryAt))
	return h.late.due, again
}

// handOver gives the gathered frames to the other workers and, but on the cluster loop (which sends them in its
// turn), to the cluster loop.
func (h *executor) handOver() {
	for w := range h.posts {
		h.handOverTo(w)
	}
	if h.cluster != nil {
		return
	}
	to := h.n.executors[0]
	for _, l := range h.outCluster {
		to.deliver(l)
	}
	h.outCluster, h.outClusterBytes = h.outCluster[:0], 0
	if h.forward != nil {
		to.deliver(mail{kind: mailForward, from: h.index, batch: h.forward})
		h.forward = nil
	}
}

func (h *executor) handOverTo(w int) {
	if b := h.posts[w]; b != nil {
		h.posts[w] = nil
		h.n.executors[w].deliver(mail{kind: mailFrames, from: h.index, batch: b})
	}
}

// deliver leaves mail for this executor; safe from any goroutine.
func (h *executor) deliver(l mail) {
	h.box.put(l)
	h.loop.Wake()
}

// retryMailboxes reads the sources again that were paused for a full mailbox, once every mailbox has room.
func (h *executor) retryMailboxes(now int64) {
	for _, o := range h.n.executors {
		if o.box.bytes.Load() > mailboxBytesMax/2 {
			h.retryAt = now + mailboxRetryAfter
			return
		}
	}
	h.retryAt = 0
	for _, c := range h.blocked {
		h.resume(c, pausedByMailbox)
	}
	h.blocked = h.blocked[:0]
}

// fromLink hands a frame that came from another node to the workers of this node that it is for. It runs on
// the cluster loop.
func (h *executor) fromLink(node uint8, frame []byte, workers broker.WorkerSet) {
	for w := range h.n.executors {
		if workers>>w&1 == 0 {
			continue
		}
		if w == int(h.index) {
			h.frame.Now, h.frame.Node, h.frame.Bytes = h.loop.Now(), route.NodeSlot(node), h.m.lasting(frame)
			h.feedOften(&h.frame)
			continue
		}
		if h.posts[w] == nil {
			h.posts[w] = h.n.pool.Get()
		}
		h.posts[w].Append(frameAddr{From: node}, frame)
	}
}

// earlier is the earlier of two points in time, of which 0 means never.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
