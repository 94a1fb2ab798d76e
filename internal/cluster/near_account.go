package cluster

import (
	"time"

	"kleeblatt/internal/session"
)

const (
	// maxOverdueAllowance covers a pause up to the limit of a wait.
	maxOverdueAllowance = session.NearWaitLimit - session.PromptResponseTime
	// A peer that is not overdue earns back this fraction of the passing time.
	allowanceRefillDivisor = 10
	// chronicOverdueTime is how long a peer must stay without a full allowance, from the first time
	// that it was skipped, to be reported.
	chronicOverdueTime = int64(10 * time.Second)
)

// overdueAccount limits how long responses wait for one near peer. The peer spends its allowance
// while it is overdue, and is skipped while it is overdue without any. So a rare pause is awaited,
// but a peer that is often slow costs little more than session.PromptResponseTime per pause.
type overdueAccount struct {
	isOverdue    bool
	allowance    int64
	overdueTotal int64
	skippedSince int64 // the first skip since the allowance was last full, or 0
}

// book accounts for the time since the last call, and records whether the peer is overdue now.
func (a *overdueAccount) book(now, elapsed int64, isOverdue bool) {
	if a.isOverdue {
		a.overdueTotal += elapsed
		a.allowance = max(a.allowance-elapsed, 0)
	} else {
		a.allowance = min(a.allowance+elapsed/allowanceRefillDivisor, maxOverdueAllowance)
	}
	a.isOverdue = isOverdue

	switch {
	case a.allowance == maxOverdueAllowance:
		a.skippedSince = 0
	case a.isSkipped() && a.skippedSince == 0:
		a.skippedSince = now
	}
}

func (a *overdueAccount) isSkipped() bool { return a.isOverdue && a.allowance == 0 }

// skippedAt returns when an overdue peer will have used up its allowance, or 0.
func (a *overdueAccount) skippedAt(now int64) int64 {
	if !a.isOverdue || a.allowance == 0 {
		return 0
	}
	return now + a.allowance
}

// isChronic reports whether the peer keeps using up its allowance.
func (a *overdueAccount) isChronic(now int64) bool {
	return a.skippedSince != 0 && now-a.skippedSince >= chronicOverdueTime && a.allowance < maxOverdueAllowance/2
}

// empty takes the allowance of a peer whose link is down, or that is catching up.
func (a *overdueAccount) empty() {
	a.allowance = 0
	a.skippedSince = 0
}
