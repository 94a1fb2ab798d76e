package alarm

import (
	"cmp"
	"fmt"
	"time"

	"kleeblatt/internal/base/printable"
)

const (
	// postgresGracePeriod covers a restart of the database.
	postgresGracePeriod = 5 * time.Second
	// maxPostgresRowAge exceeds the time that a recheck takes after a node has crashed.
	maxPostgresRowAge = time.Minute
	// overdueRevocationAge allows for a few retries.
	overdueRevocationAge = 10 * time.Second
)

// Postgres is the state of the relay from PostgreSQL, as /cluster reports it. All fields but
// Problem are from the node's last successful poll, and describe the whole cluster.
type Postgres struct {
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

// PostgresDetails holds the facts for the alarms that /cluster does not report.
type PostgresDetails struct {
	Stranger          string  // the node that relays, if it is not this node's peer
	Migration         string  // the step after which this node can use the current schema, or ""
	RevocationSeconds float64 `json:"revocation_seconds"` // the age of the oldest incomplete revocation
	RevocationProblem string  `json:"revocation_problem"`
}

const pendingRecheckRemedy = "Repair the authorizer, or start the named node. If its machine is permanently lost, " +
	"run: kleeblatt forget NODE"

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
			fmt.Sprintf("%d events from PostgreSQL are held, and at %d the events of all users wait%s",
				p.Held, p.MaxHeld, describePendingRecheck(p))
	}),
}

var postgresBehindRule = rule{
	name:     "postgres_behind",
	severity: Warning,
	remedyText: "Check the alarms and the load of the node that relays. " +
		"A pending recheck needs all nodes and the authorizer. " + pendingRecheckRemedy,
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		return p.OldestRowSeconds >= maxPostgresRowAge.Seconds(),
			fmt.Sprintf("the oldest row in PostgreSQL has waited for %.0f s%s",
				p.OldestRowSeconds, describePendingRecheck(p))
	}),
}

var postgresRefusedRule = rule{
	name:     "postgres_refused",
	severity: Warning,
	remedyText: "Correct the cause, and run: SELECT kleeblatt.requeue(). To give the rows up, run: " +
		"DELETE FROM kleeblatt.refused",
	detectConditions: detectInPostgres(func(p *Postgres) (bool, string) {
		text := "the table kleeblatt.refused in PostgreSQL has " + countWithNoun(p.Refused, "row")
		if p.Dropped > 0 {
			text += fmt.Sprintf(", and has dropped %d at its bound so far", p.Dropped)
		}
		return p.Refused > 0, text + ". The latest reason is " + p.LastRefusal
	}),
}

var postgresStrangerRule = rule{
	name:       "postgres_stranger",
	severity:   Critical,
	raiseAfter: postgresGracePeriod,
	remedyText: "Stop one of the two nodes, join them into one cluster, or give each its own database. " +
		"An overlapping deploy needs no action",
	detectConditions: detectInPostgresDetails(func(p *PostgresDetails) (bool, string) {
		text := "node " + p.Stranger + " relays from PostgreSQL, but is not a peer of this node, " +
			"whose sessions therefore miss its events and rechecks"
		return p.Stranger != "", text
	}),
}

var postgresRevocationRule = rule{
	name: "postgres_revocation", severity: Warning,
	remedyText: "If a node is absent, start it, or run: kleeblatt forget NODE. " +
		"If the call is not authorized, give the role of the setting postgres the rule {uri: " +
		"kleeblatt.token.revoke, allow: call}",
	detectConditions: detectInPostgresDetails(func(p *PostgresDetails) (bool, string) {
		return p.RevocationSeconds >= overdueRevocationAge.Seconds(),
			fmt.Sprintf("a revocation from PostgreSQL has been incomplete for %.0f s: %s",
				p.RevocationSeconds, cmp.Or(p.RevocationProblem, "it has no result yet"))
	}),
}

var postgresSchemaRule = rule{
	name:     "postgres_schema",
	severity: Warning,
	remedyText: "Until then, this node relays events and rechecks, but no revocations, " +
		"and cannot detect all relays outside its cluster",
	detectConditions: detectInPostgresDetails(func(p *PostgresDetails) (bool, string) {
		return p.Migration != "", "PostgreSQL needs a migration: " + p.Migration
	}),
}

func detectInPostgresDetails(
	detect func(*PostgresDetails) (applies bool, text string),
) func(f, _ *Facts, found func(condition)) {
	return func(f, _ *Facts, found func(condition)) {
		if applies, text := detect(&f.PostgresDetails); applies {
			found(condition{text: text})
		}
	}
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
	return fmt.Sprintf(". The recheck of user %s is pending: %s",
		printable.Quoted(p.PendingUser), cmp.Or(p.PendingProblem, "it has no result yet"))
}
