package pgrelay

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kleeblatt/internal/ops/alarm"
)

// Schema is the SQL that creates the tables and functions.
//
//go:embed schema.sql
var Schema string

const queryTimeout = 10 * time.Second

// database is a connection that is opened when it is needed, and closed after any error.
type database struct {
	url  string
	conn *pgconn.PgConn
	user string
}

// advanceRequest holds the arguments of kleeblatt.advance_v1.
type advanceRequest struct {
	cluster, node string
	reach         int
	lease         time.Duration
	progress      progress
	knownN        int64
	wantsStatus   bool
}

// progress is finished work that the database has yet to record. Recording it twice is harmless.
type progress struct {
	*batchProgress
	Rechecks []recheckResult `json:"rechecks,omitempty"`
}

// advanceResponse is the result of kleeblatt.advance_v1.
type advanceResponse struct {
	IsHolder    bool            `json:"is_holder"`
	HasBatch    bool            `json:"has_batch"`
	BaseN       int64           `json:"base_n"`
	HasRechecks bool            `json:"has_rechecks"`
	BusySeconds float64         `json:"busy_seconds"`
	Status      *alarm.Postgres `json:"status"`
}

func (d *database) advance(ctx context.Context, q advanceRequest) (r advanceResponse, err error) {
	row, err := d.queryRow(ctx, 1, fmt.Sprintf("SELECT kleeblatt.advance_v1(%s, %s, %d, '%d ms', %s, %d, %t)",
		quoteLiteral(q.cluster), quoteLiteral(q.node), q.reach, q.lease.Milliseconds(), quoteLiteral(toJSON(q.progress)), q.knownN, q.wantsStatus))
	if err == nil {
		err = json.Unmarshal(row[0], &r)
	}
	return r, err
}

// fetchWork returns the open batch, if there is one, and the rechecks that are due.
func (d *database) fetchWork(ctx context.Context, wantsBatch, wantsRechecks bool) (b *batch, due []recheck, err error) {
	row, err := d.queryRow(ctx, 3, fmt.Sprintf("SELECT batch, items, rechecks FROM kleeblatt.work_v1(%t, %t)", wantsBatch, wantsRechecks))
	if err == nil && len(row[0]) > 0 {
		b, err = parseBatch(row[0], row[1])
	}
	if err == nil && len(row[2]) > 0 {
		err = json.Unmarshal(row[2], &due)
	}
	return b, due, err
}

// queryRow uses the simple protocol, in which one message is one transaction and leaves nothing behind in a pooled connection.
func (d *database) queryRow(ctx context.Context, columns int, query string) ([][]byte, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results, err := d.conn.Exec(ctx, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; "+query).ReadAll()
	if err == nil && (len(results) != 2 || len(results[1].Rows) != 1 || len(results[1].Rows[0]) != columns) {
		err = errChangedSchema
	}
	if err != nil {
		d.close(ctx)
		return nil, d.withRemedy(err)
	}
	return results[1].Rows[0], nil
}

func (d *database) connect(ctx context.Context) error {
	if d.conn != nil {
		return nil
	}
	c, err := parseURL(d.url) // reads the certificates again
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout+c.ConnectTimeout*time.Duration(len(c.Fallbacks)))
	defer cancel()
	d.user = c.User
	d.conn, err = pgconn.ConnectConfig(ctx, c)
	if err != nil {
		return fmt.Errorf("%w. Check the database and postgres.url", err)
	}
	return nil
}

func (d *database) close(ctx context.Context) {
	if d.conn != nil {
		d.conn.Close(ctx)
		d.conn = nil
	}
}

const schemaRemedy = "Run the output of kleeblatt postgres-schema in this database"

var errChangedSchema = errors.New("the schema kleeblatt has returned an unexpected result. " + schemaRemedy)

// These are error codes of PostgreSQL.
const (
	invalidSchemaName     = "3F000"
	undefinedFunction     = "42883"
	undefinedTable        = "42P01"
	insufficientPrivilege = "42501"
	lockNotAvailable      = "55P03"
)

func (d *database) withRemedy(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return fmt.Errorf("a query has failed: %w", err)
	}
	switch e.Code {
	case invalidSchemaName, undefinedFunction, undefinedTable:
		return fmt.Errorf("%s. %s", e.Message, schemaRemedy)
	case insufficientPrivilege:
		return fmt.Errorf("%s. As the schema's owner, run: GRANT USAGE ON SCHEMA kleeblatt TO %[2]s; "+
			"GRANT EXECUTE ON FUNCTION kleeblatt.advance_v1, kleeblatt.work_v1 TO %[2]s", e.Message, quoteIdentifier(d.user))
	case lockNotAvailable:
		return fmt.Errorf("%s. End the transaction that locks the schema kleeblatt", e.Message)
	}
	return errors.New(e.Message)
}

var literalEscaper = strings.NewReplacer(`\`, `\\`, `'`, `''`)

// quoteLiteral returns an SQL string whose value does not depend on standard_conforming_strings.
func quoteLiteral(s string) string { return "E'" + literalEscaper.Replace(s) + "'" }

func quoteIdentifier(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }

// toJSON encodes a value that consists of strings and integers.
func toJSON(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}
