package alarm

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// postgresGracePeriod covers a restart of the database.
	postgresGracePeriod = 5 * time.Second
	// maxPostgresRowAge exceeds the time that a recheck takes after a node has crashed.
	maxPostgresRowAge = time.Minute
)

// Postgres is the state of the relay from PostgreSQL, as /cluster reports it. All fields but Problem are from the node's last
// successful poll, and describe the whole cluster.
type Postgres = struct {
	Problem          string  `json:"problem,omitempty"` // why this node cannot relay
	Node             string  `json:"node"`              // the node that relays, or ""
	OldestRowSeconds float64 `json:"oldest_row_seconds"`
	Held             int     `json:"held"`
	MaxHeld          int     `json:"max_held"`
	PendingUser      string  `json:"pending_user,omitempty"`    // the user of the oldest pending recheck
	PendingProblem   string  `json:"pending_problem,omitempty"` // why that recheck has failed
	Refused          int     `json:"refused"`
	LastRefusal      string  `json:"last_refusal,omitempty"`
	Dropped          int     `json:"dropped"` // the refused rows that were dropped at their table's bound
}

const pendingRecheckRemedy = "Repair the authorizer, or start the named node. If its machine is permanently lost, run: kleeblatt forget NODE"

var postgresFailingRule = rule{
	name: "postgres_failing", severity: Critical, raiseAfter: postgresGracePeriod,
	remedyText: "The node keeps retrying, and committed events wait in the database until a node relays them",
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		return p.Problem != "", "this node cannot relay from PostgreSQL: " + p.Problem
	}),
}

var postgresHeldRule = rule{
	name: "postgres_held", severity: Critical, remedyText: pendingRecheckRemedy,
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		return p.Held > 0 && 2*p.Held >= p.MaxHeld,
			fmt.Sprintf("%d events from PostgreSQL are held, and at %d the events of all users wait%s", p.Held, p.MaxHeld, describePendingRecheck(p))
	}),
}

var postgresBehindRule = rule{
	name: "postgres_behind", severity: Warning,
	remedyText: "Check the alarms and the load of the node that relays. A pending recheck needs all nodes and the authorizer. " + pendingRecheckRemedy,
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		return p.OldestRowSeconds >= maxPostgresRowAge.Seconds(),
			fmt.Sprintf("the oldest row in PostgreSQL has waited for %.0f s%s", p.OldestRowSeconds, describePendingRecheck(p))
	}),
}

var postgresRefusedRule = rule{
	name: "postgres_refused", severity: Warning,
	remedyText: "Correct the cause, and run: SELECT kleeblatt.requeue(). To give the rows up, run: DELETE FROM kleeblatt.refused",
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		text := "the table kleeblatt.refused in PostgreSQL has " + countWithNoun(p.Refused, "row")
		if p.Dropped > 0 {
			text += fmt.Sprintf(", and has dropped %d at its bound so far", p.Dropped)
		}
		return p.Refused > 0, text + ". The latest reason is " + p.LastRefusal
	}),
}

func detectInPostgres(detect func(*Postgres) (applies bool, text string)) func(f, _ *Facts, found func(condition)) {
	return func(f, _ *Facts, found func(condition)) {
		if f.Postgres == nil {
			return
		}
		if applies, text := detect(f.Postgres); applies {
			found(condition{text: text})
		}
	}
}

func describePendingRecheck(p *Postgres) string {
	if p.PendingUser == "" {
		return ""
	}
	return fmt.Sprintf(". The recheck of user %q is pending: %s", p.PendingUser, cmp.Or(p.PendingProblem, "it has no result yet"))
}
