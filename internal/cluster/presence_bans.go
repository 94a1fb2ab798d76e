package cluster

import (
	"slices"
	"time"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/tables"
)

const (
	// A revoked user is removed from the presence lists repeatedly, at this interval and for this
	// duration, because the user's node may have failed without this node knowing yet.
	banReapplyInterval = int64(500 * time.Millisecond)
	banReapplyDuration = int64(4 * time.Second)
	// minBanApplySpacing is the minimum time between two passes that remove revoked users from
	// presence, because each pass visits the member lists of all topics.
	minBanApplySpacing = int64(100 * time.Millisecond)
)

// recentBans are the revocations of users that this node has learned within banReapplyDuration.
type recentBans struct {
	*environment
	peers         *peerTable
	readiness     *readinessState
	directory     *tables.Directory
	presenceRooms *tables.Rooms

	list            []recentBan
	nextApplyAt     int64 // when the revoked users are next removed from presence; 0 if there are none
	earliestApplyAt int64 // the earliest time at which a new revocation may trigger another removal pass
}

type recentBan struct {
	revocation.Key
	expiresAt int64
}

// add removes revoked users from the presence lists. It ignores revocations until the node serves
// clients, because a joining node receives old revocations and has no disconnected users in their
// grace period.
func (b *recentBans) add(entries []revocation.Entry) {
	now := b.Now()
	for _, e := range entries {
		if e.Kind == revocation.User && b.readiness.isServing {
			b.list = append(b.list, recentBan{e.Key, now + banReapplyDuration})
			b.nextApplyAt = max(now, b.earliestApplyAt)
		}
	}
	b.tick(now)
}

func (b *recentBans) tick(now int64) {
	if !machine.IsDue(b.nextApplyAt, now) {
		return
	}

	bans := tables.BannedUsersByRealm{}
	for _, ban := range b.list {
		if bans[ban.Realm] == nil {
			bans[ban.Realm] = map[string]bool{}
		}
		bans[ban.Realm][ban.ID] = true
	}

	unreachable := b.peers.unreachable()
	b.directory.Ban(bans, unreachable)
	b.presenceRooms.Ban(bans, unreachable, now)

	b.list = slices.DeleteFunc(b.list, func(ban recentBan) bool { return now >= ban.expiresAt })
	if len(b.list) == 0 {
		b.list = nil
		b.nextApplyAt = 0
		b.earliestApplyAt = 0
		return
	}
	b.nextApplyAt = now + banReapplyInterval
	b.earliestApplyAt = now + minBanApplySpacing
}
