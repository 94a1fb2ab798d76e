package transport

import "time"

// In a reconnect storm, thousands of new clients have each used less time than an established
// session that has made a few calls, so that session would wait for all of them. The turns of new
// clients therefore earn a rebate, which cancels small charges of the established ones.

const (
	// newClientTime is how long a client counts as new.
	newClientTime = int64(5 * time.Second)
	// rebateDivisor is the part of the new clients' time that becomes a rebate.
	rebateDivisor = 4
)

func (c *conn) isNew(now int64) bool { return tickOf(now)-c.openedTick < tickOf(newClientTime) }

// earnRebate records that c has been charged for a turn.
func (f *fairScheduler) earnRebate(c *conn, now, nanos int64) {
	if nanos > 0 && c.isNew(now) {
		f.rebateNanos = min(f.rebateNanos+nanos/rebateDivisor, f.times.pass)
	}
}

// spendRebate cancels the charges of c if it can, and reports whether it has. A heavy client gets
// no rebate, because it would leave none for the others.
func (f *fairScheduler) spendRebate(c *conn, now int64) bool {
	used := f.queue.usedBy(c)
	if c.isNew(now) || used > min(f.rebateNanos, f.times.credit/2) {
		return false
	}

	f.rebateNanos -= used
	f.queue.charge(c, -used)
	return true
}
