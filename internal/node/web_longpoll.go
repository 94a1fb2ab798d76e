//go:build !slim

package node

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net/http"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/web/longpoll"
)

// lastPollsTimeout allows for a few slow round trips at the end of a drain.
const lastPollsTimeout = 2 * time.Second

// longPollCluster adapts a Node to longpoll.Cluster.
type longPollCluster struct{ node *Node }

// longPollTag returns a part of an incarnation's random nonce, which all its peers know.
func longPollTag(incarnation gossip.Incarnation) longpoll.NodeTag {
	var nonce [8]byte
	binary.LittleEndian.PutUint64(nonce[:], incarnation.Nonce)
	return longpoll.NodeTag(nonce[:])
}

func (c longPollCluster) LocalTag() longpoll.NodeTag { return longPollTag(*c.node.incarnation.Load()) }

func (c longPollCluster) Call(to longpoll.NodeTag, request []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	results := make(chan result, 1)
	done := func(reply []byte, err error) { results <- result{slices.Clone(reply), err} }

	n := c.node
	n.clusterExecutor.RunLater(func() {
		for p := range n.cluster.PeerInfos {
			if longPollTag(p.Incarnation) == to {
				n.cluster.Call(p.Name, wire.RequestLongPoll, request, longpoll.ForwardTimeout, done)
				return
			}
		}
		done(nil, wire.ErrNotRouted)
	})

	select {
	case r := <-results:
		return r.reply, c.translateError(r.err)
	case <-n.closed:
		return nil, longpoll.ErrNotReady
	}
}

func (c longPollCluster) translateError(err error) error {
	switch {
	case err == nil, errors.Is(err, wire.ErrRequestTimeout), errors.Is(err, wire.ErrTooManyRequests):
		return err
	case !c.node.isReady(): // the transport may be fine, because this node lacks its links
		return longpoll.ErrNotReady
	}
	return longpoll.ErrNodeLost
}

// serveLongPoll handles wire.RequestLongPoll.
func (n *Node) serveLongPoll(_ string, body []byte, respond func([]byte, bool)) {
	server := n.webHandlers.longpoll
	if server == nil {
		respond(nil, false)
		return
	}

	request := slices.Clone(body)
	n.webHandlers.forwardedPolls.Add(1)
	go func() {
		reply, err := server.ServeForwarded(request)
		n.clusterExecutor.RunLater(func() {
			respond(reply, err == nil)
			n.webHandlers.forwardedPolls.Add(-1)
		})
	}()
}

// pollingRequestConns is how many connections the requests of a polling session take.
const pollingRequestConns = 2

// admitPollingSession implements longpoll.Config.Admit.
func (n *Node) admitPollingSession(r *http.Request) (release func(), err error) {
	release, err = n.server.AdmitPollingSession(r)
	if err != nil {
		return nil, err
	}

	// The session's pipe counts as a connection, but needs no file descriptor. That matters only if
	// polling sessions reach the limit on descriptors first.
	extra := int64(pollingRequestConns)
	if room := n.server.Room(); room > 0 &&
		room/pollingRequestConns < n.cfg.Limits.Connections/(pollingRequestConns+1) {
		extra--
	}
	return n.holdExtraConnections(extra, release), nil
}

// reserveForForwardedPolling implements longpoll.Config.ReserveForForwarding.
func (n *Node) reserveForForwardedPolling(r *http.Request) (release func()) {
	return n.holdExtraConnections(pollingRequestConns, n.server.ReserveForForwardedPolling(r))
}

// holdExtraConnections counts connections in the pool of sessions, so that one user's polling pages
// cannot take those that are reserved for other users. The result undoes that, and calls release.
func (n *Node) holdExtraConnections(count int64, release func()) func() {
	n.realms.AddExtraConnections(count)
	return func() {
		n.realms.AddExtraConnections(-count)
		release()
	}
}

// pollingRequestMatcher returns transport.Config.IsPollingRequest.
func (w *webHandlers) pollingRequestMatcher() func(path string) bool {
	if w.longpoll == nil {
		return nil
	}
	return longpoll.IsTransportPath
}

func (w *webHandlers) pollingSessionCount() int {
	if w.longpoll == nil {
		return 0
	}
	return w.longpoll.Sessions()
}

func (w *webHandlers) hasPollingSessions() bool { return w.longpoll != nil && w.longpoll.HasSessions() }

// awaitLastPolls lets polling clients fetch their queued messages before the node stops. Unlike the
// data in a socket's buffer, those would be lost when the process exits.
func (n *Node) awaitLastPolls(deadline time.Time) {
	n.awaitPollsWhile(deadline, n.webHandlers.longpoll.IsDelivering)
}

// awaitLastForwardedPolls is like awaitLastPolls, for a node that has closed its sessions. It also
// waits for the messages that have not reached their queue yet, or have left it but are not on a
// link yet.
func (n *Node) awaitLastForwardedPolls(deadline time.Time) {
	n.awaitPollsWhile(deadline, func(maxSilence time.Duration) bool {
		return n.webHandlers.longpoll.MayDeliver(maxSilence) || n.webHandlers.forwardedPolls.Load() > 0
	})
}

func (n *Node) awaitPollsWhile(deadline time.Time, isDelivering func(maxSilence time.Duration) bool) {
	if n.webHandlers.longpoll == nil {
		return
	}

	timeout := cmp.Or(n.embedderSettings.drainStepTimeout, lastPollsTimeout)
	end := n.system.Now().Add(min(timeout, n.timeUntil(deadline)))
	n.waitUntil(end, func() bool { return !isDelivering(timeout) })
}
