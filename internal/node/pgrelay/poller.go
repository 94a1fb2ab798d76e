package pgrelay

import (
	"context"
	"slices"
	"time"
)

const (
	// A longer poll interval extends these two.
	minLease           = 3 * time.Second
	minStandbyInterval = 500 * time.Millisecond
	// maxRecordDelay is how long finished work waits for the next poll.
	maxRecordDelay = 100 * time.Millisecond
	statusInterval = time.Second
	// While an old snapshot prevents vacuum, idle polls get slower. The relay then pauses slowPollFactor times as long as they take.
	slowPollFactor = 20
	// slowPollCount is how many polls in a row must be slow, because a busy machine delays single ones.
	slowPollCount = 8
)

// poller competes for the lease, and passes the work to a term while it holds it. One goroutine owns it.
type poller struct {
	config *Config
	db     database
	status *statusBoard
	log    problemLog
	term   *term // nil unless the node holds the lease

	reach int
	// withholdUntil delays the confirmation of a batch after the reach has fallen. An isolated node acknowledges events without a
	// replica, so a node that reaches more should get the time to publish them again.
	withholdUntil time.Time
	// abstainUntil keeps a node from taking the lease after an error. If the database was down, the previous holder then confirms its
	// last batch, whose numbers the subscribers may have forgotten.
	abstainUntil time.Time
	// knownN is the highest base of a batch so far. It keeps the numbers rising if a promoted replica's clock is behind.
	knownN int64
	// idleCosts holds the database's time for the latest polls, or 0 for those that found work.
	idleCosts [slowPollCount]time.Duration
}

// run polls until stop ends. The queries use ctx, which lasts a little longer.
func (p *poller) run(ctx, stop context.Context) {
	for stop.Err() == nil {
		pollAt := p.poll(ctx)
		if p.term != nil {
			p.term.collect(stop, pollAt)
			continue
		}
		select {
		case <-time.After(time.Until(pollAt)):
		case <-stop.Done():
		}
	}
	p.resign(ctx)
	p.db.close(ctx)
}

func (p *poller) standbyInterval() time.Duration {
	return max(minStandbyInterval, p.config.PollInterval)
}

// poll makes one round trip, starts the work that it finds, and returns when the next one is due.
func (p *poller) poll(ctx context.Context) time.Time {
	began := time.Now()
	cluster := p.config.Reach()
	reach := cluster.Nodes
	if reach < p.reach {
		p.withholdUntil = began.Add(2 * p.standbyInterval())
	}
	p.reach = reach
	if cluster.Obstacle != nil {
		p.resign(ctx)
		return p.fail(cluster.Obstacle)
	}
	if !cluster.IsReady {
		p.resign(ctx)
		return began.Add(maxRecordDelay)
	}
	if p.term == nil && began.Before(p.abstainUntil) {
		reach = 0
	}
	r, err := p.advance(ctx, reach)
	if err != nil {
		return p.fail(err)
	}
	if !r.IsHolder || reach == 0 {
		p.endTerm()
		if reach > 0 {
			p.report(nil)
		}
		return began.Add(p.standbyInterval())
	}
	if p.term == nil {
		p.term = newTerm(p.config, &p.log)
		p.config.Log.Info("this node now relays from PostgreSQL")
	}
	if err := p.term.startWork(ctx, &p.db, &r); err != nil {
		p.resign(ctx)
		return p.fail(err)
	}
	p.report(p.term.failure)
	return began.Add(p.holderInterval(&r))
}

// advance takes or renews the lease, or gives it up with a reach of 0. It records the term's progress.
func (p *poller) advance(ctx context.Context, reach int) (advanceResponse, error) {
	c := p.config
	q := advanceRequest{
		cluster: c.Cluster, node: c.Node, reach: reach, lease: max(minLease, 3*c.PollInterval), knownN: p.knownN,
		wantsStatus: p.term == nil || p.status.age() >= statusInterval,
	}
	var withheld progress
	if p.term != nil {
		q.progress = p.term.progress
	}
	if time.Now().Before(p.withholdUntil) {
		withheld.batchProgress, q.progress.batchProgress = q.progress.batchProgress, nil
	}
	r, err := p.db.advance(ctx, q)
	if err != nil {
		return r, err
	}
	if p.term != nil {
		p.term.progress = withheld
	}
	if r.Status != nil {
		p.status.update(*r.Status)
	}
	p.knownN = max(p.knownN, r.BaseN)
	return r, nil
}

// holderInterval returns the time between two polls of the holder.
func (p *poller) holderInterval(r *advanceResponse) time.Duration {
	var cost time.Duration
	if !r.HasBatch && !r.HasRechecks {
		cost = time.Duration(r.BusySeconds * float64(time.Second))
	}
	copy(p.idleCosts[1:], p.idleCosts[:])
	p.idleCosts[0] = cost
	pause := min(slowPollFactor*slices.Min(p.idleCosts[:]), minStandbyInterval)
	return max(p.config.PollInterval, pause)
}

// fail reports an error, and returns when to try again.
func (p *poller) fail(err error) time.Time {
	p.report(err)
	p.abstainUntil = time.Now().Add(3 * p.standbyInterval())
	return time.Now().Add(p.standbyInterval())
}

func (p *poller) report(err error) {
	problem := ""
	if err != nil {
		problem = printable(err.Error())
		p.log.warn("cannot relay from PostgreSQL", problem)
	}
	p.status.setProblem(problem)
}

// resign lets another node take over at once. If that fails, the lease expires.
func (p *poller) resign(ctx context.Context) {
	if p.term != nil && p.db.conn != nil {
		p.term.awaitPublisher(stopTimeout / 2)
		p.advance(ctx, 0)
	}
	p.endTerm()
}

func (p *poller) endTerm() {
	if p.term != nil {
		p.term.close()
		p.term = nil
		p.config.Log.Info("this node no longer relays from PostgreSQL")
	}
}
