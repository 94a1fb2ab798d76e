package histories

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

// historyHandlerTimeout is how long the clients' event handlers may take to process the history
// events after the subscriptions have been confirmed.
const historyHandlerTimeout = 20 * time.Second

// chatContent describes the test data that is published to a cluster: the number of chat rooms, the
// number of messages per room, and the size of a message. Each room's messages are numbered from 0.
type chatContent struct{ roomCount, messagesPerRoom, messageBytes int }

func roomTopic(room int) string { return "room." + strconv.Itoa(room) }

// publishMessages publishes the messages through all nodes. Each room has one publisher, which
// waits for each acknowledgement.
func (ch chatContent) publishMessages(ctx context.Context, c cluster) error {
	const writersPerNode = 64
	ctx, cancel := context.WithTimeout(ctx, nodeWaitTimeout)
	defer cancel()
	clients, err := dialClients(ctx, c.URLs, len(c.URLs))
	if err != nil {
		return err
	}
	defer task.CloseAll(clients)
	text := strings.Repeat("x", ch.messageBytes)
	return task.Parallel(ch.roomCount, writersPerNode*len(clients), func(room int) error {
		for n := range ch.messagesPerRoom {
			if _, err := clients[room%len(clients)].PublishAcknowledged(ctx, roomTopic(room),
				&client.PublishOptions{NoOnce: true}, n, text); err !=
				nil {
				return err
			}
		}
		return nil
	})
}

// roomSubscription is one client's subscription to a chat room, and the messages that it has
// received.
type roomSubscription struct {
	subscription *client.Subscription
	err          error

	mu                     sync.Mutex
	receivedMessageNumbers []int
	hasGapNotice           bool // a gap notice reported that the history may be incomplete
}

// openRoom subscribes to a chat room and requests its last 50 messages, as a chat page in a browser
// would. The event handlers may still be running when it returns.
func openRoom(ctx context.Context, page *client.Client, room int) *roomSubscription {
	v := new(roomSubscription)
	options := &client.SubscribeOptions{Last: 50, Keep: true, OnGap: v}
	v.subscription, v.err = page.Subscribe(ctx, roomTopic(room), options, v.handleEvent)
	return v
}

func (s *roomSubscription) handleEvent(e *client.Event) {
	n := -1 // an event that cannot be decoded is recorded as -1, so the read counts as wrong
	e.Decode(&n)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receivedMessageNumbers = append(s.receivedMessageNumbers, n)
}

// HandleGap records whether a gap notice reports that the room's history is incomplete. It ignores
// notices that name a node, because those concern live events rather than the history.
func (s *roomSubscription) HandleGap(g client.Gap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasGapNotice = s.hasGapNotice || g.Node == ""
}

// awaitHistory waits until the subscription has received all messages of its chat room, or a gap
// notice. It gives up when ctx is done.
func (s *roomSubscription) awaitHistory(ctx context.Context, wantMessages int) {
	task.Until(ctx, time.Millisecond, func() bool { return s.err != nil || s.hasHistoryOrGap(wantMessages) })
}

func (s *roomSubscription) hasHistoryOrGap(wantMessages int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.receivedMessageNumbers) >= wantMessages || s.hasGapNotice
}

// faultyReadCounts counts the reads of a room's history that did not return all its messages. An
// incomplete read got a gap notice, and a failed read could not subscribe. A wrong read lacks
// messages without a gap notice, or has them twice or out of order.
type faultyReadCounts struct{ incompleteReads, failedReads, wrongReads int }

// awaitAndCount waits until each subscription has received its chat room's history, and counts the
// reads that were incomplete, failed or wrong.
func (c *faultyReadCounts) awaitAndCount(ctx context.Context, subscriptions []*roomSubscription, wantMessages int) {
	ctx, cancel := context.WithTimeout(ctx, historyHandlerTimeout)
	defer cancel()
	for _, v := range subscriptions {
		v.awaitHistory(ctx, wantMessages)
		c.countIfFaulty(v, wantMessages)
	}
}

func (c *faultyReadCounts) countIfFaulty(v *roomSubscription, messages int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	ordered := true
	previous := -1
	for _, n := range v.receivedMessageNumbers {
		ordered = ordered && previous < n && n < messages
		previous = n
	}
	switch {
	case v.err != nil:
		c.failedReads++
	case !ordered || (!v.hasGapNotice && len(v.receivedMessageNumbers) != messages):
		c.wrongReads++
	case v.hasGapNotice:
		c.incompleteReads++
	}
}

// recordInTrial adds the counts of faulty reads to the results of a benchmark run. Incomplete reads
// count as errors only if all nodes were up, because they are expected while a node is absent.
func (c *faultyReadCounts) recordInTrial(trial *Trial, scene string, nodeAbsent bool) {
	if nodeAbsent {
		trial.recordMeasurement(scene+": incomplete reads", float64(c.incompleteReads))
	} else {
		trial.recordErrorCount(scene+": incomplete reads", c.incompleteReads)
	}
	trial.recordErrorCount(scene+": failed reads", c.failedReads)
	trial.recordErrorCount(scene+": wrong reads", c.wrongReads)
}
