package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/client/syncstate"
)

// A syncLoop runs a sync for one user. Its goroutine owns the machine, and other goroutines pass it
// their inputs.
type syncLoop[S any] struct {
	synced  *Synced[S]
	ctx     context.Context // ends with the loop
	stop    context.CancelCauseFunc
	inputs  chan func()
	start   time.Time
	machine *syncstate.Machine[S, *Event]

	cancelLoad  func()
	offline     bool
	isRestoring bool // the machine is suspended until the engine has restored the subscription
	failedLoads int
	shown       syncChange

	// The errors that delay the subscription. The engine retries after the first two, and
	// holdSubscription after a refusal.
	connectErr, subscribeErr, refusal error
}

// A syncChange identifies a view, whose state and error may not be comparable.
type syncChange struct {
	status      SyncStatus
	revision    uint64
	hasError    bool
	failedLoads int
	delay       string
}

func newSyncLoop[S any](s *Synced[S]) *syncLoop[S] {
	l := &syncLoop[S]{
		synced: s, inputs: make(chan func()), start: time.Now(), machine: syncstate.New(s.settings()),
		shown:      syncChange{status: SyncLoading},
		cancelLoad: func() {},
	}
	l.ctx, l.stop = context.WithCancelCause(s.ctx)
	return l
}

func (l *syncLoop[S]) now() time.Duration { return time.Since(l.start) }

// run returns the reason why the sync ends, or nil if the user has changed.
func (l *syncLoop[S]) run() error {
	defer l.synced.client.engine.Watch(l.onNotice)()
	go l.holdSubscription()
	timer := time.NewTimer(syncstate.Never)
	defer timer.Stop()
	for l.ctx.Err() == nil {
		if l.machine.Poll(l.now()) {
			l.startLoad()
		}
		timer.Reset(l.machine.Deadline() - l.now())
		l.showChange()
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

// postWhile is like post, and skips the input if ctx is done before its turn.
func (l *syncLoop[S]) postWhile(ctx context.Context, input func()) {
	l.post(func() {
		if ctx.Err() == nil {
			input()
		}
	})
}

// setDelay sets connectErr or subscribeErr.
func (l *syncLoop[S]) setDelay(field *error, err error) {
	*field = err
	l.machine.SetOutage(l.now(), l.connectErr != nil || l.subscribeErr != nil)
}

// onSubscriptionNotice handles a refusal that the engine retries, or a confirmation.
func (l *syncLoop[S]) onSubscriptionNotice(n engine.Notice) {
	switch {
	case engine.IsAuthorizerException(n.Err):
		l.suspend(n.Err)
		l.isRestoring = true
	case n.Kind == engine.Subscribed && l.isRestoring:
		l.onSubscribed()
	default:
		l.setDelay(&l.subscribeErr, n.Err)
	}
}

func (l *syncLoop[S]) onSubscribed() {
	l.setRefusal(nil)
	l.machine.Subscribed(l.now())
}

func (l *syncLoop[S]) awaitToken(cause error) {
	l.setRefusal(cause)
	l.machine.Unsubscribed()
}

func (l *syncLoop[S]) suspend(cause error) {
	l.setRefusal(cause)
	l.cancelLoad()
	l.machine.Suspend()
}

func (l *syncLoop[S]) setRefusal(err error) {
	l.refusal = err
	l.isRestoring = false
	l.setDelay(&l.subscribeErr, nil)
}

func (l *syncLoop[S]) onNotice(n engine.Notice) {
	switch n.Kind {
	case engine.Lost, engine.Continued:
		l.post(func() { l.offline = n.Kind == engine.Lost })
		if n.ShortSessionCount >= shortSessionsOfAnOutage {
			l.post(func() {
				l.setDelay(&l.connectErr, fmt.Errorf("the node keeps dropping the connection: %w", n.Err))
			})
		}
	case engine.Unreached, engine.Connected:
		l.post(func() { l.setDelay(&l.connectErr, n.Err) })
	case engine.UserChanged:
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

func (l *syncLoop[S]) startLoad() {
	l.cancelLoad() // releases the context of the previous load
	ctx, cancel := context.WithCancel(l.ctx)
	l.cancelLoad = cancel
	go l.load(ctx)
}

// load runs one load. It reports a timeout at once, even if the application's function ignores its
// context.
func (l *syncLoop[S]) load(wanted context.Context) {
	s := l.synced
	timeout := syncDuration(s.options.Timeout, defaultSyncTimeout)
	ctx, cancel := context.WithTimeout(wanted, timeout)
	defer cancel()
	failByTimeout := func() {
		l.fail(fmt.Errorf("loading %s took more than %v (%w): if it needs longer, raise SyncOptions.Timeout",
			s.topic, timeout, context.DeadlineExceeded))
	}
	disarm := context.AfterFunc(ctx, func() { l.postWhile(wanted, failByTimeout) })
	snapshot, err := guardFunc(s.client.guard, s.topic, s.options.Load)(ctx)
	switch {
	case !disarm():
	case ctx.Err() != nil:
		l.postWhile(wanted, failByTimeout)
	case err != nil:
		l.postWhile(wanted, func() { l.fail(err) })
	default:
		l.postWhile(wanted, func() { l.machine.Succeed(l.now(), snapshot.State, snapshot.Version) })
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
	change := syncChange{
		status:      SyncLive,
		revision:    view.Revision,
		hasError:    view.Err != nil,
		failedLoads: l.failedLoads,
	}
	if delay := cmp.Or(l.connectErr, l.subscribeErr, l.refusal); delay != nil && view.Err == nil {
		view.Err = toPublicError(delay)
		change.delay = delay.Error()
	}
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
