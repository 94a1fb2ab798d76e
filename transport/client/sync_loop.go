package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/client/syncstate"
)

// A syncLoop runs a sync for one user. Its goroutine owns the machine, and other goroutines pass it their inputs.
type syncLoop[S any] struct {
	synced  *Synced[S]
	ctx     context.Context // ends with the loop
	stop    context.CancelCauseFunc
	inputs  chan func()
	start   time.Time
	machine *syncstate.Machine[S, *Event]

	subscribed  bool
	offline     bool
	failedLoads int
	shown       syncChange
}

// A syncChange identifies a view, whose state and error may not be comparable.
type syncChange struct {
	status      SyncStatus
	revision    uint64
	hasError    bool
	failedLoads int
}

func newSyncLoop[S any](s *Synced[S]) *syncLoop[S] {
	l := &syncLoop[S]{
		synced: s, inputs: make(chan func()), start: time.Now(), machine: syncstate.New(s.settings()), shown: syncChange{status: SyncLoading},
	}
	l.ctx, l.stop = context.WithCancelCause(s.ctx)
	return l
}

func (l *syncLoop[S]) now() time.Duration { return time.Since(l.start) }

// run returns the reason why the sync ends, or nil if the user has changed.
func (l *syncLoop[S]) run() error {
	go l.subscribe()
	timer := time.NewTimer(syncstate.Never)
	defer timer.Stop()
	for l.ctx.Err() == nil {
		if l.subscribed {
			if l.machine.Poll(l.now()) {
				go l.load()
			}
			timer.Reset(l.machine.Deadline() - l.now())
			l.showChange()
		}
		select {
		case input := <-l.inputs:
			if l.ctx.Err() == nil {
				input()
			}
		case <-timer.C:
		case <-l.ctx.Done():
		case <-l.synced.client.Done():
			l.stop(l.synced.client.Err())
		}
	}
	if cause := context.Cause(l.ctx); !errors.Is(cause, ErrUserChanged) || errors.Is(cause, ErrFinal) {
		return cause
	}
	return nil
}

// post runs input in the loop's goroutine, unless the loop ends first.
func (l *syncLoop[S]) post(input func()) {
	select {
	case l.inputs <- input:
	case <-l.ctx.Done():
	case <-l.synced.client.Done(): // OnChange may be waiting in Client.Close
	}
}

// subscribe holds the subscription until the loop ends.
func (l *syncLoop[S]) subscribe() {
	options := &engine.SubscribeOptions{
		Keep:     true,
		OnGap:    func(g engine.Gap) { l.post(func() { l.machine.Gap(l.now(), g.Reason, g.Complete) }) },
		OnNotice: l.onNotice,
	}
	subscription, err := l.synced.client.engine.SubscribeWith(l.ctx, l.synced.topic, options, func(e engine.Event) {
		event := toPublicEvent(&e)
		version, hasVersion := versionOf(event)
		l.post(func() { l.machine.Receive(l.now(), event, version, hasVersion) })
	})
	if err != nil {
		l.stop(err)
		return
	}
	l.post(func() { l.subscribed = true })
	<-l.ctx.Done()
	subscription.Unsubscribe(context.Background())
}

func (l *syncLoop[S]) onNotice(n engine.Notice) {
	switch n.Kind {
	case engine.Lost, engine.Continued:
		l.post(func() { l.offline = n.Kind == engine.Lost })
	case engine.Revoked, engine.UserChanged:
		l.stop(n.Err)
	}
}

func versionOf(e *Event) (version int64, ok bool) {
	// A struct would also accept the keyword "Version".
	var keywords map[string]json.RawMessage
	if e.DecodeKeywords(&keywords) != nil {
		return 0, false
	}
	version, err := strconv.ParseInt(string(keywords["version"]), 10, 64)
	return version, err == nil
}

// load runs one load. It reports a timeout at once, even if the application's function ignores its context.
func (l *syncLoop[S]) load() {
	s := l.synced
	timeout := syncDuration(s.options.Timeout, defaultSyncTimeout)
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	failByTimeout := func() {
		l.fail(fmt.Errorf("loading %s took more than %v: %w", s.topic, timeout, context.DeadlineExceeded))
	}
	disarm := context.AfterFunc(ctx, func() { l.post(failByTimeout) })
	snapshot, err := guardFunc(s.client.guard, s.topic, s.options.Load)(ctx)
	switch {
	case !disarm():
	case ctx.Err() != nil:
		l.post(failByTimeout)
	case err != nil:
		l.post(func() { l.fail(err) })
	default:
		l.post(func() { l.machine.Succeed(l.now(), snapshot.State, snapshot.Version) })
	}
}

func (l *syncLoop[S]) fail(err error) {
	if errors.Is(err, ErrFinal) {
		l.stop(err)
		return
	}
	l.failedLoads++
	l.machine.Fail(l.now(), err)
}

func (l *syncLoop[S]) showChange() {
	view := l.machine.View()
	change := syncChange{status: SyncLive, revision: view.Revision, hasError: view.Err != nil, failedLoads: l.failedLoads}
	if view.Revision == 0 {
		change.status = SyncLoading
	} else if view.Stale || l.offline {
		change.status = SyncStale
	}
	if change != l.shown {
		l.shown = change
		l.synced.show(SyncView[S]{Status: change.status, State: view.State, Err: view.Err})
	}
}
