package stream

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// The defaults of [Options].
const (
	defaultBufferBytes   = 1 << 20
	defaultKeepFor       = 5 * time.Minute
	defaultRunsPerCaller = 64
)

// drainPollInterval is the time between two checks of the runs during a drain.
const drainPollInterval = 50 * time.Millisecond

// Options configures a resumable procedure. Zero selects the default.
type Options struct {
	// the bytes of unconfirmed items at which the handler pauses, and of confirmed items to keep
	Buffer       int
	KeepFor      time.Duration // how long a run is kept without a read
	PerCaller    int           // the number of unfinished runs and ordinary calls that one authid may have
	ShareHandles bool          // the handle alone gives access to a run, whoever opened it
}

// Handler handles a run or an ordinary call. yield sends an item, or a progressive result.
type Handler func(ctx context.Context, inv *client.Invocation, yield func(client.Payload) error) (client.Payload, error)

// Service is the callee of a resumable procedure.
type Service struct {
	client                                  *client.Client
	procedure                               string
	calleeID                                string // the last component of the private procedure
	options                                 Options
	maxConcurrency                          int // 0 means no limit
	publicRegistration, privateRegistration *client.Registration
	// the responses with a run's outcome that are still queued
	unwrittenOutcomes client.HandlerCounter
	// forgets all runs and releases the client; only its first call has an effect
	shutDown func()

	mu      sync.Mutex
	handler Handler // nil after shutDown
	runs    map[string]*run
	// the number of runs without an outcome and of running ordinary calls, by the caller's authid
	unfinishedByCaller  map[string]int
	runningHandlerCount int       // the number of handlers that count towards concurrency
	runsAwaitingHandler list.List // the runs that have been read and wait for a free handler, oldest first
	unstartedRunBudget  runMemoryBudget
	unreadOutcomes      unreadOutcomes
	endedRunBudget      runMemoryBudget
}

// Register registers the private and the public procedure.
func Register(
	ctx context.Context,
	c *client.Client,
	procedure string,
	r client.RegisterOptions,
	o Options,
	handler Handler,
) (*Service, error) {
	o = Options{
		cmp.Or(o.Buffer, defaultBufferBytes), cmp.Or(o.KeepFor, defaultKeepFor),
		cmp.Or(o.PerCaller, defaultRunsPerCaller), o.ShareHandles,
	}
	switch shortest := c.Timers().MinKeepFor; {
	case r.Match != wamp.Exact:
		return nil,
			client.InvalidRequestf("client: cannot register %s: a pattern registration cannot be resumable", procedure)
	case o.Buffer < 0 || o.PerCaller < 0:
		return nil,
			client.InvalidRequestf("client: cannot register %s: Buffer and PerCaller must not be negative", procedure)
	case o.KeepFor < shortest:
		return nil,
			client.InvalidRequestf(
				"client: cannot register %s: KeepFor must be at least %v, or a run could expire while its reader reconnects",
				procedure,
				shortest,
			)
	}
	s := &Service{
		client: c, procedure: procedure, calleeID: client.NewSecret(), options: o, maxConcurrency: int(r.Concurrency),
		handler: handler,
		runs:    map[string]*run{}, unfinishedByCaller: map[string]int{},
		unreadOutcomes: unreadOutcomes{bytesByCaller: map[string]int{}},
	}
	stopWatching := context.AfterFunc(c.Context(), s.forgetAllRuns)
	s.shutDown = sync.OnceFunc(func() {
		stopWatching()
		s.forgetAllRuns()
	})
	err := s.register(ctx, r, true)
	if client.HasURI(err, wamp.ErrDiscloseMeDisallowed) && !r.DiscloseCaller { // the realm never discloses callers
		err = s.register(ctx, r, false)
	}
	if err != nil {
		s.shutDown()
		return nil, err
	}
	return s, nil
}

func (s *Service) register(ctx context.Context, public client.RegisterOptions, discloseCaller bool) (err error) {
	private := client.RegisterOptions{DiscloseCaller: discloseCaller, Custom: public.Custom, Intercept: s.onPrivateCall}
	s.privateRegistration, err = s.client.Register(ctx, privateProcedure(s.procedure, s.calleeID), &private, nil)
	if err != nil {
		return err
	}
	public.DiscloseCaller = discloseCaller
	public.Intercept = s.onPublicCall
	s.publicRegistration, err = s.client.Register(ctx, s.procedure, &public, s.handleOrdinaryCall)
	if err != nil {
		s.privateRegistration.Unregister(context.WithoutCancel(ctx))
	}
	return err
}

// Unregister removes both procedures and aborts the runs.
func (s *Service) Unregister(ctx context.Context) error {
	err := s.publicRegistration.Unregister(ctx)
	s.shutDown()
	return cmp.Or(err, s.privateRegistration.Unregister(ctx))
}

// Drain removes the public procedure, and waits until no handler runs and no reader is expected. It
// then removes the private procedure. If ctx ends first, the runs continue.
func (s *Service) Drain(ctx context.Context) error {
	if err := s.publicRegistration.Drain(ctx); err != nil {
		return err
	}
	for !s.checkDrain() {
		select {
		case <-time.After(drainPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.client.Done():
			return s.client.Err()
		}
	}
	if err := s.unwrittenOutcomes.Wait(ctx); err != nil {
		return err
	}
	if err := s.Unregister(ctx); !errors.Is(err, client.ErrLost) {
		return err
	}
	return nil
}

// checkDrain reports whether no handler runs and no reader is expected. It aborts the handlers that
// are paused for an absent reader.
func (s *Service) checkDrain() (isIdle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isIdle = s.runningHandlerCount == 0
	for _, r := range s.runs {
		switch isAbsent, isPaused := r.readerState(); {
		case isAbsent && isPaused:
			r.forget()
		case !isAbsent && r.expectsReader:
			isIdle = false
		}
	}
	return isIdle
}

func (s *Service) forgetAllRuns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handler = nil
	for _, r := range s.runs {
		r.forget()
	}
}

func (s *Service) isAtConcurrencyLimit() bool {
	return s.maxConcurrency > 0 && s.runningHandlerCount >= s.maxConcurrency
}

// checkCapacity returns an error if the caller may start neither a run nor an ordinary call.
func (s *Service) checkCapacity(caller string) *client.Error {
	switch {
	case s.handler == nil || s.isAtConcurrencyLimit():
		return newError(wamp.ErrUnavailable, "the callee of %s is busy", s.procedure)
	case caller != "" && s.unfinishedByCaller[caller] >= s.options.PerCaller:
		return newError(wamp.ErrUnavailable, "this user has %d unfinished runs and calls of %s; finish or cancel one",
			s.options.PerCaller, s.procedure)
	}
	return nil
}

// releaseCaller records that a run or an ordinary call of the caller has finished.
func (s *Service) releaseCaller(caller string) {
	s.unfinishedByCaller[caller]--
	if s.unfinishedByCaller[caller] == 0 {
		delete(s.unfinishedByCaller, caller)
	}
}

// handleOrdinaryCall runs the handler for a call without x_run.
func (s *Service) handleOrdinaryCall(ctx context.Context, inv *client.Invocation) (client.Payload, error) {
	s.mu.Lock()
	handler := s.handler
	if err := s.checkCapacity(inv.CallerAuthID); err != nil {
		s.mu.Unlock()
		return client.Payload{}, err
	}
	s.unfinishedByCaller[inv.CallerAuthID]++
	s.runningHandlerCount++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.releaseCaller(inv.CallerAuthID)
		s.endHandler()
	}()
	return handler(ctx, inv, inv.Progress)
}

// endHandler records that a handler has returned, and starts the run that has waited longest.
func (s *Service) endHandler() {
	s.runningHandlerCount--
	if next := s.runsAwaitingHandler.Front(); next != nil {
		next.Value.(*run).startHandler()
	}
}

// onPublicCall takes the calls that open a run.
func (s *Service) onPublicCall(inv *client.Invocation) bool {
	form := inv.PassedOptions.Get(wamp.OptionRun)
	if form == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	text, _ := form.(string)
	if err := s.openRun(inv, text); err != nil {
		s.refuse(inv, err)
	}
	return true
}

func (s *Service) openRun(inv *client.Invocation, form string) *client.Error {
	caller := inv.CallerAuthID
	switch {
	case form != openBound && form != openUnbound:
		return newError(wamp.ErrInvalidArgument, "x_run must be %q or %q", openBound, openUnbound)
	case s.unreadOutcomes.refuses(caller):
		return newError(wamp.ErrUnavailable, "too many results of %s have not been read; read runs to their end",
			s.procedure)
	}
	if err := s.checkCapacity(caller); err != nil {
		return err
	}
	r := s.newRun(inv, form == openBound && caller != "" && !s.options.ShareHandles)
	options, _ := client.EncodeOptions(s.client.Serializer(),
		map[string]any{wamp.OptionRun: []string{s.calleeID, r.id}})
	inv.Respond(client.Response{Options: options})
	s.enforceBudget(&s.unstartedRunBudget)
	return nil
}

// onPrivateCall handles a call of the private procedure.
func (s *Service) onPrivateCall(inv *client.Invocation) bool {
	e := envelopeOf(inv.Payload)
	kind := e.stringArg(0)
	id := e.stringArg(1)
	from, hasFrom := e.uintArg(2)
	window, hasWindow := e.uintArg(3)
	isValid := kind == requestCancel || (kind == requestConfirm && hasFrom) ||
		(kind == requestRead && hasFrom && hasWindow)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runs[id]
	switch {
	case id == "" || !isValid:
		s.refuse(inv, newError(wamp.ErrInvalidArgument,
			`the arguments must be ["read", ID, FROM, WINDOW], ["confirm", ID, FROM] or ["cancel", ID]`))
	case r == nil && kind == requestCancel: // the run is not running, which is all that the caller wants
		inv.Respond(client.Response{})
	case r == nil || (r.isBoundToCaller && r.callerAuthID != inv.CallerAuthID):
		s.refuse(inv, errRunLost)
	case kind == requestCancel:
		r.finish(runOutcome{err: errRunCanceled})
		r.expectsReader = false
		inv.Respond(client.Response{})
	case kind == requestConfirm:
		r.confirm(from)
		inv.Respond(client.Response{})
	default:
		r.startRead(inv, from, window)
	}
	return true
}

var (
	errRunLost     = newError(wamp.ErrRunLost, "the callee has forgotten the run, or another user opened it")
	errRunCanceled = newError(wamp.ErrCanceled, "the run was canceled")
)

func (s *Service) refuse(inv *client.Invocation, e *client.Error) { inv.Respond(s.errorResponse(e)) }

func (s *Service) errorResponse(e *client.Error) client.Response {
	p, _ := e.Payload.Transcode(s.client.Serializer())
	return client.Response{ErrorURI: e.URI, Payload: p.Payload}
}

// enforceBudget forgets runs until b is no longer exceeded.
func (s *Service) enforceBudget(b *runMemoryBudget) {
	for r := b.nextRunToEvict(); r != nil; r = b.nextRunToEvict() {
		r.forget()
	}
}
