package session

// LogLimiter limits how often a message is logged.
type LogLimiter struct{ lastLoggedAt int64 } // lastLoggedAt is 0 if the message was never logged

// Allow reports whether the interval has passed since allow last returned true.
func (l *LogLimiter) Allow(now, interval int64) bool {
	if l.lastLoggedAt != 0 && now-l.lastLoggedAt < interval {
		return false
	}
	l.lastLoggedAt = max(now, 1)
	return true
}
