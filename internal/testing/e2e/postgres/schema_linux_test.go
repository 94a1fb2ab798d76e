package postgres

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/node/pgrelay"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/pgserver"
	"kleeblatt/transport/client"
)

func (s *site) urlOf(user string) string {
	return fmt.Sprintf("host=%s port=%d user=%s dbname=postgres", s.db.Dir, s.db.Port, user)
}

// runTool runs a program such as pg_dump.
func (s *site) runTool(program, user string, args ...string) {
	s.t.Helper()
	_, err := e2e.Execute("", append([]string{pgserver.Find(program), "--dbname", s.urlOf(user)}, args...)...)
	s.must(err)
}

func TestMigrationFromRelease07(t *testing.T) {
	s := newSite(t)
	commit := e2e.ReleaseOf("0.7").Commit
	e2e.NeedCommit(t, commit)
	oldSchema, err := e2e.Execute("", "git", "show", commit+":internal/node/pgrelay/schema.sql")
	s.must(err)
	s.sql(`DROP SCHEMA kleeblatt CASCADE;
		CREATE USER owner; CREATE USER app; CREATE USER nodes; CREATE USER backup; CREATE USER auditor; CREATE USER anon;
		GRANT CREATE ON DATABASE postgres TO owner; SET LOCAL ROLE owner;
		ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO backup, anon; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO backup, anon, PUBLIC;
		ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO backup; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app;` + oldSchema + `
		GRANT USAGE ON SCHEMA kleeblatt TO app, nodes, auditor;
		GRANT SELECT ON ALL TABLES IN SCHEMA kleeblatt TO auditor; GRANT SELECT ON ALL SEQUENCES IN SCHEMA kleeblatt TO auditor;
		GRANT EXECUTE ON FUNCTION kleeblatt.publish, kleeblatt.recheck TO app;
		GRANT EXECUTE ON FUNCTION kleeblatt.advance_v1, kleeblatt.work_v1 TO nodes`)

	c := e2e.NewCluster(t, 1)
	node := c.Nodes[0]
	node.Program = e2e.LastRelease.Program
	s.startCluster(c, s.urlOf("nodes"), withTokens)
	s.denied.Store(relayUser+" other.refused", true)
	refused := s.publish("other.refused", 1)
	s.awaitSQL("SELECT count(*) FROM kleeblatt.refused", "1")

	c.RestartAllWith(e2e.Build)
	s.startAuthorizer(node)
	s.awaitAlarm(node, "postgres_schema", "version 1", "kleeblatt postgres-schema")
	ann := s.open(node, "ann", news, room, "other.news", "other.refused")
	bob := s.open(node, "bob", news, room)

	// The migration finds held events, a refused one and an open batch.
	s.denied.Store("bob "+room, true)
	s.holdBack("bob")
	held := s.publish(news, 5)
	secret := s.publish(room, 5)
	s.awaitSQL("SELECT (SELECT count(*) FROM kleeblatt.held), count(*) FROM kleeblatt.refused", "10 1")
	s.failing.Store(relayUser, "wamp.error.unavailable")
	blocked := s.publish("other.news", 1)
	pending := s.publish(news, 5)
	s.awaitSQL("SELECT is_open FROM kleeblatt.batch", "t")

	s.sql(pgrelay.Schema) // as the superuser, although the owner has installed version 1
	s.sql("SET LOCAL ROLE app; SELECT kleeblatt.revoke_token('first')")
	s.awaitRevoked(node, "first")
	s.failing.Delete(relayUser)
	ann.expect(held, secret, blocked, pending)
	bob.expect()
	s.failing.Clear()
	bob.expect(held, pending)
	s.denied.Clear()
	s.sql("SELECT kleeblatt.requeue()")
	ann.expect(held, secret, blocked, pending, refused)

	s.runTool("pg_dump", "backup")
	s.runTool("pg_dump", "auditor")
	s.expectSQLError("SET LOCAL ROLE backup; SELECT kleeblatt.revoke_token('a')", "permission denied")
	s.awaitSQL(
		`SELECT has_table_privilege('anon', 'kleeblatt.revocations', 'SELECT'), has_table_privilege('app', 'kleeblatt.revocations', 'SELECT')`,
		"f f",
	)
	s.expectSQLError(oldSchema, "newer")
}

func TestSchemaOfAnAdministrator(t *testing.T) {
	s := newSite(t)
	s.sql(
		"DROP SCHEMA kleeblatt CASCADE; CREATE USER owner; CREATE SCHEMA kleeblatt; GRANT USAGE, CREATE ON SCHEMA kleeblatt TO owner",
	)
	s.sql("SET ROLE owner")
	s.must(s.conn.ExecPrepared(pgrelay.Schema))

	// A repeated run waits for no transaction, and closes what a restore without privileges has
	// opened.
	_, err := s.connect().
		Query("BEGIN; SELECT kleeblatt.recheck('a'), kleeblatt.publish('a'), kleeblatt.revoke_token('a')")
	s.must(err)
	s.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA kleeblatt TO PUBLIC; SET LOCAL lock_timeout = '20 s';" +
		pgrelay.Schema)
	s.awaitSQL(
		"SELECT proname FROM pg_proc WHERE pronamespace = 'kleeblatt'::regnamespace AND has_function_privilege('public', oid, 'EXECUTE')",
		"uri_component",
	)

	var characters strings.Builder
	for r := range rune(0x3100) {
		characters.WriteRune(r + 1)
	}
	for value, want := range map[string]string{
		"a.b c#%\u2003\u0085\ufeffé@": "a%2Eb%20c%23%25%E2%80%83%C2%85\ufeffé@",
		"joe.smith #1%\u00a0ü":        "joe%2Esmith%20%231%25%C2%A0ü",
		"":                            "",
		"\U0001F340.":                 "\U0001F340%2E",
		characters.String():           client.URIComponent(characters.String()),
	} {
		if got := s.sql(`SELECT kleeblatt.uri_component(convert_from('\x` + hex.EncodeToString([]byte(value)) +
			"', 'UTF8'))"); got != want {
			t.Errorf("got %.200q, want %.200q", got, want)
		}
	}
}

func TestRelaySurvivesRestoresAndResets(t *testing.T) {
	s := newSite(t)
	url := fmt.Sprintf(
		"postgres://%s@/postgres?port=%d&hostaddr=127.0.0.1&serverVersion=15&max_connections=5&gssencmode=prefer",
		pgserver.Superuser, s.db.Port)
	node, _ := s.start(1, url, "")
	ann := s.open(node, "ann", news, "other.news")
	ann.expectAll()
	if !strings.Contains(node.Log.String(), "serverVersion") {
		t.Error("no warning names the ignored parameter")
	}
	for _, reset := range []string{
		"TRUNCATE kleeblatt.events RESTART IDENTITY;", "SELECT setval('kleeblatt.events_id_seq', 1);",
	} {
		for _, count := range []int{1100, 10} { // the sequence passes its former value, or stays below it
			s.publish(news, 1000)
			s.awaitSQL("SELECT (event_floor).id > last_value FROM kleeblatt.batch, kleeblatt.events_id_seq", "t")
			s.sql(reset + s.events(news, count))
			ann.expectAll()
		}
	}

	// New events reuse the ids of an open batch.
	s.awaitEmptyQueues()
	s.failing.Store(relayUser, "wamp.error.unavailable")
	s.sql("TRUNCATE kleeblatt.events RESTART IDENTITY;" + s.events(news, 3) +
		"SELECT kleeblatt.publish('other.unheard')")
	ann.expect(numbers(1, s.last))
	s.sql("TRUNCATE kleeblatt.events RESTART IDENTITY;" + s.events(news, 10))
	ann.expectAll()

	s.awaitEmptyQueues()
	dump := filepath.Join(t.TempDir(), "dump")
	s.runTool("pg_dump", pgserver.Superuser, "--format=custom", "--file", dump)
	s.runTool("pg_restore", pgserver.Superuser, "--clean", "--section=pre-data", dump)
	s.awaitStatus(node, "being restored")
	s.runTool("pg_restore", pgserver.Superuser, "--section=data", "--section=post-data", dump)
	ann.expectAll()

	for _, damage := range []string{
		"DELETE FROM kleeblatt.batch",
		`ALTER TABLE kleeblatt.relay DROP CONSTRAINT relay_pkey; INSERT INTO kleeblatt.relay DEFAULT VALUES;
		ALTER TABLE kleeblatt.batch DROP CONSTRAINT batch_pkey; INSERT INTO kleeblatt.batch DEFAULT VALUES`,
	} {
		s.awaitEmptyQueues()
		s.sql(damage)
		s.sql(pgrelay.Schema)
		ann.expectAll()
	}
}

func TestOldSnapshotDoesNotSlowThePolls(t *testing.T) {
	s := newSite(t)
	_, err := s.connect().Query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class")
	s.must(err)
	s.sql(`CREATE TEMPORARY TABLE response AS SELECT '{}'::jsonb AS last;
		SELECT count(kleeblatt.publish('a')), count(kleeblatt.recheck('a')), count(kleeblatt.revoke_token('a')) FROM generate_series(1, 10000);
		DELETE FROM kleeblatt.events; DELETE FROM kleeblatt.rechecks; DELETE FROM kleeblatt.revocations`)
	const poll = `UPDATE response SET last = kleeblatt.advance_v2(last || '{"cluster": "a", "node": "a", "process": "a", "reach": 1,
		"lease": "0", "progress": {}, "revocation_n": 0, "wants_status": true}');`
	s.await("the floors to rise", func() (any, bool) {
		floor := s.sql(poll + "SELECT (revocation_floor).id FROM kleeblatt.batch")
		return floor, floor == "10001"
	})
	const pages = "SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class WHERE relnamespace = 'kleeblatt'::regnamespace"
	before, _ := strconv.Atoi(s.sql("BEGIN;" + pages))
	after, _ := strconv.Atoi(s.sql(poll + pages))
	if read := after - before; read <= 0 || read > 120 {
		t.Errorf("a poll has read %d pages", read)
	}
}
