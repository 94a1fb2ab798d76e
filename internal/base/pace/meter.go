package pace

import "time"

const (
	// A client starts with the credit for initialCreditBytes, but with at most maxInitialCredit. A
	// feed below the minimum rate therefore uses up the credit of a slow client before it has
	// filled half of a default outbox.
	initialCreditBytes = 2 << 20
	maxInitialCredit   = int64(time.Second)

	// maxCharge limits the time that one measurement takes from the credit, so that a stall of this
	// node does not count against the client.
	maxCharge = int64(250 * time.Millisecond)

	// bufferFillTime is how long the kernels' buffers may keep accepting the backlog of a client
	// that reads nothing.
	bufferFillTime = int64(time.Second)
	// maxStepInterval is how long the TCP window of a slow reader may stay closed.
	maxStepInterval = int64(3 * time.Second)

	// MaxBurstTime is the time within which a burst fills half of an outbox.
	MaxBurstTime = 250 * time.Millisecond
)

// Meter measures one backlog. The zero value measures nothing. All times are in nanoseconds.
type Meter struct {
	bytesPerSecond int64
	credit         int64
	startedAt      int64
	measuredAt     int64
	slowReadAt     int64 // when the client last read; 0 if that has filled its credit
	isBurst        bool
}

// Start returns the meter for a backlog that begins now. A rate of 0 turns the meter off.
func Start(now int64, bytesPerSecond int) Meter {
	if bytesPerSecond <= 0 {
		return Meter{}
	}

	m := Meter{bytesPerSecond: int64(bytesPerSecond), startedAt: now, measuredAt: now}
	m.credit = m.initialCredit()
	return m
}

// IsOn reports whether the meter measures.
func (m *Meter) IsOn() bool { return m.bytesPerSecond != 0 }

// IsLagging reports whether the client has used up its credit.
func (m *Meter) IsLagging() bool { return m.credit < 0 }

// IsBurst reports whether the backlog has filled half of the outbox within [MaxBurstTime].
func (m *Meter) IsBurst() bool { return m.isBurst }

// IsReadingSlowly reports whether the client has recently read, but too little to fill its credit.
// If such a client lags, it is more likely between two steps of its TCP window than stuck.
func (m *Meter) IsReadingSlowly() bool {
	return m.slowReadAt != 0 && m.measuredAt-m.slowReadAt < maxStepInterval
}

// Record charges the time since the last measurement, and credits the bytes read in that time.
func (m *Meter) Record(now int64, bytes int) {
	if !m.IsOn() {
		return
	}

	initial := m.initialCredit()
	credit := m.credit + m.timeToRead(int64(bytes)) - min(now-m.measuredAt, maxCharge)
	if credit < 0 && !m.IsLagging() {
		// The next small step of the client's window must not reverse the verdict.
		credit = -initial
	}

	m.credit = min(max(credit, -initial), 2*initial)
	m.measuredAt = now

	if m.credit == 2*initial {
		m.slowReadAt = 0
	} else if bytes > 0 && now-m.startedAt > bufferFillTime {
		m.slowReadAt = now
	}
}

// RecordHalfFull records that the backlog has filled half of the outbox.
func (m *Meter) RecordHalfFull(now int64) {
	if m.IsOn() && now-m.startedAt < int64(MaxBurstTime) {
		m.isBurst = true
	}
}

func (m *Meter) initialCredit() int64 { return min(m.timeToRead(initialCreditBytes), maxInitialCredit) }

func (m *Meter) timeToRead(bytes int64) int64 { return bytes * int64(time.Second) / m.bytesPerSecond }
