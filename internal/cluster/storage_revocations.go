package cluster

import (
	"cmp"
	"errors"
	"time"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/store/durable"
)

// This file stores the horizon of the revocations, and lets a revocation wait for its commit.
//
// The value of durable.HorizonKey is the epoch of the settings that were written with it, in 8
// bytes, and the output of revocation.AppendHorizon. Releases before 0.13 ignore the record, so a
// different epoch shows that one of them has written the store since.

// revocationCommitTimeout is how long a revocation waits for the disk. It leaves a peer the time to
// respond within peer.RequestTimeout.
const revocationCommitTimeout = int64(1500 * time.Millisecond)

var errSlowCommit = errors.New("the disk is too slow, or hangs")

// horizonRecord returns the horizon of the revocations that the store holds.
func (s *storage) horizonRecord() durable.Record {
	current := s.revocations.Horizon()
	stored := revocation.Horizon{All: revocation.NoHorizon, ByScope: map[string]int64{}}
	for _, name := range s.policy.DurableRealms() {
		scope := s.policy.RevocationScope(name)
		stored.ByScope[scope] = current.Of(scope)
	}

	value := durable.EncodeUint64(s.lastStoredSettings.epoch) + string(revocation.AppendHorizon(nil, stored))
	return durable.Record{Key: durable.HorizonKey, Value: value}
}

func (s *storage) storeHorizon() {
	if s.writer != nil {
		r := s.horizonRecord()
		s.writer.Put(r.Key, r.Value)
	}
}

// adoptStoredHorizon extends the horizon of the durable realms after an intact store was loaded.
// value is that of its horizon record, or "".
func (s *storage) adoptStoredHorizon(settings *storedSettings, value string) {
	// A backup lacks the later revocations, and so does a store that a run has not written to.
	if settings.epoch == 0 || settings.epoch < s.config.PreviousEpoch {
		return
	}

	stored, ok := s.parseStoredHorizon(settings, value)
	if !ok {
		return
	}

	// The revocations of the other realms have just been discarded.
	loaded := revocation.Horizon{All: revocation.NoHorizon, ByScope: map[string]int64{}}
	for _, name := range s.policy.DurableRealms() {
		scope := s.policy.RevocationScope(name)
		loaded.ByScope[scope] = stored.Of(scope)
	}
	s.revocations.ExtendHorizon(loaded)

	// If the node crashed before its first commit, the next start would find that this run has not
	// written to the store.
	s.writer.CommitSoon()
}

func (s *storage) parseStoredHorizon(settings *storedSettings, value string) (h revocation.Horizon, ok bool) {
	epoch := durable.EncodeUint64(settings.epoch)
	if len(value) >= len(epoch) && value[:len(epoch)] == epoch {
		return revocation.ParseHorizon([]byte(value[len(epoch):]))
	}

	// An earlier release has written the store. It has accepted all tokens that the stored
	// revocations do not cover, and so does this one.
	h = revocation.Horizon{All: revocation.NoHorizon, ByScope: map[string]int64{}}
	for i := range settings.realms {
		h.ByScope[s.policy.RevocationScope(settings.realms[i].Name)] = 0
	}
	return h, true
}

// commitWaiter is a revocation that waits for the disk.
type commitWaiter struct {
	deadline int64
	done     func(error) // nil once it has been called
}

func (w *commitWaiter) finish(err error) {
	if done := w.done; done != nil {
		w.done = nil
		done(err)
	}
}

// awaitCommit calls done once the earlier changes of a realm are on disk, or with the reason why
// they may not be. It does so at once for a realm that is not stored.
func (s *storage) awaitCommit(realm string, done func(error)) {
	if !s.persistsRealm(realm) {
		done(nil)
		return
	}

	// The wait would only time out. This also limits the callbacks that a hanging disk holds.
	if stats := s.writer.Stats(); stats.Behind {
		done(cmp.Or(stats.Err, errSlowCommit))
		return
	}

	w := &commitWaiter{deadline: s.Now() + revocationCommitTimeout, done: done}
	s.commitWaiters = append(s.commitWaiters, w)
	s.writer.AfterAttempt(w.finish)
}

// expireCommitWaiters removes the waiters that have finished or timed out.
func (s *storage) expireCommitWaiters(now int64) {
	for len(s.commitWaiters) > 0 {
		w := s.commitWaiters[0]
		if w.done != nil && now < w.deadline {
			return
		}

		s.commitWaiters = s.commitWaiters[1:]
		w.finish(errSlowCommit)
	}
}
