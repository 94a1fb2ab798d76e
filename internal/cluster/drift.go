package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/wire"
)

const (
	// requestSettings has no body. The response, about 200 bytes, has the wall clock in milliseconds and a checksum for
	// each setting that should be equal on all nodes.
	requestSettings wire.QuestionKind = 48
	// matchValidity is how long a peer that has matched is not asked again, because a request keeps its link from idling.
	matchValidity = int64(time.Minute)
	// maxSettings bounds a response. A later version may compare more settings.
	maxSettings = 256
	// minClockAhead is how far ahead a clock has to be to matter, including the time that the request takes.
	minClockAhead = time.Minute
)

// drift is how a peer's clock and settings differ from this node's.
type drift struct {
	clockAhead time.Duration // 0 if it does not matter
	settings   []string
	matchedAt  int64 // when there last was no difference; 0: there is one, or it is unknown
}

// CompareSettings asks the peers that are due, or all of them, for their clocks and settings.
func (c *Cluster) CompareSettings(all bool) {
	now := c.Now()
	for m := range c.Members {
		if m.state != gossip.Reachable || !all && now-m.drift.matchedAt < matchValidity {
			continue
		}
		m.link.Request(requestSettings, nil, peer.RequestTimeout, func(response []byte, ok bool) {
			if ok {
				m.drift.update(response, c.host.Settings(), c.Now(), c.config.Wall())
			}
		})
	}
}

func (c *Cluster) serveSettings(_ string, _ []byte, respond func([]byte, bool)) {
	sums := c.host.Settings()
	b := msgp.AppendMapHeader(msgp.AppendInt64(nil, c.config.Wall()), uint32(len(sums)))
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		b = msgp.AppendUint64(msgp.AppendString(b, key), sums[key])
	}
	respond(b, true)
}

// update compares a response with this node's settings and wall clock. An unreadable one changes no finding.
func (d *drift) update(response []byte, own map[string]uint64, now, wall int64) {
	peerWall, b, err := msgp.ReadInt64Bytes(response)
	if err != nil {
		return
	}
	n, b, err := msgp.ReadMapHeaderBytes(b)
	if err != nil || n > maxSettings {
		return
	}
	d.matchedAt = now
	var differs []string
	for range n {
		var key string
		var sum uint64
		if key, b, err = msgp.ReadStringBytes(b); err != nil {
			return
		}
		if sum, b, err = msgp.ReadUint64Bytes(b); err != nil {
			return
		}
		if ours, known := own[key]; known && ours != sum {
			differs = append(differs, key)
		}
	}
	slices.Sort(differs)
	d.settings, d.clockAhead = differs, 0
	if by := millis(peerWall - wall); by >= minClockAhead {
		d.clockAhead = by
	}
	if d.clockAhead > 0 || len(differs) > 0 {
		d.matchedAt = 0 // an operator may fix it soon
	}
}
