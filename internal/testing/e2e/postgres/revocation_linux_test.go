package postgres

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

const (
	tokenSecret = "a secret of at least thirty-two bytes"
	withTokens  = "jwt: {secret: " + tokenSecret + ", role: user}"
)

var revocationCount = flag.Int("revocations", 2000, "the rows that TestEventsWaitForRevocationsAfterARestart reads")

func token(jti string) string {
	return certs.Token(tokenSecret,
		fmt.Sprintf(`{"sub":"dän","jti":%q,"exp":%d}`, jti, time.Now().Add(5*time.Minute).Unix()))
}

func (s *site) awaitRevoked(p *e2e.Node, jti string) {
	s.t.Helper()
	s.await(p.Name+" to refuse the token "+jti, func() (any, bool) {
		c, err := client.Dial(s.t.Context(), []string{p.WS()}, &client.Options{Login: client.Ticket("", token(jti))})
		if err == nil {
			c.Close()
		}
		return err, strings.Contains(fmt.Sprint(err), wamp.ErrRevoked)
	})
}

func TestRevocations(t *testing.T) {
	s := newSite(t)
	node, _ := s.start(1, s.db.URL(), withTokens)
	api := s.login(node, "api")
	for _, whole := range []string{token("a"), "Bearer " + token(`a"\123`) + "\n", token(strings.Repeat("x", 1000))} {
		_, inSQL := s.conn.Query("SELECT kleeblatt.revoke_token('" + whole + "')")
		_, inWAMP := api.Call(t.Context(), wamp.ProcedureRevokeToken, nil, whole)
		if text := fmt.Sprint(inSQL, inWAMP); strings.Count(text, "a whole token") != 2 ||
			strings.Contains(text, "eyJ") {
			t.Errorf("a whole token: got %s", text)
		}
	}
	s.recheck(token("a"))
	s.awaitSQL("SELECT count(*) FROM kleeblatt.refused WHERE reason LIKE '%a whole token%'", "1")
	s.sql("DELETE FROM kleeblatt.refused")
	e2e.Eventually(t, "the log reports the refused recheck", func() bool {
		return strings.Contains(node.Log.String(), "(a token)")
	})
	if log := node.Log.String(); strings.Contains(log, "eyJ") {
		t.Errorf("after the recheck of a token, the log has:\n%s", log)
	}
	s.expectSQLError("SELECT kleeblatt.revoke_token(NULL)", "takes a jti")

	slow := s.connect()
	_, err := slow.Query("BEGIN; SELECT kleeblatt.revoke_token('late')")
	s.must(err)
	s.sql(
		"SELECT count(kleeblatt.revoke_token('e30.web.' || i)) FROM generate_series(1, 600) i; SELECT kleeblatt.revoke_token(repeat('x', 600))",
	)
	s.awaitSQL("SELECT count(*), count(retry_at) FROM kleeblatt.revocations", "600 0")
	s.awaitRevoked(node, "e30.web.600")
	s.sql("UPDATE kleeblatt.refused SET jti = 'corrected'; SELECT kleeblatt.requeue()")
	s.awaitRevoked(node, "corrected")

	stranger := s.startNode("stranger", s.configFile)
	s.awaitRevoked(stranger, "e30.web.600")
	_, err = slow.Query("COMMIT")
	s.must(err)
	s.awaitRevoked(stranger, "late")
	s.awaitRevoked(node, "late")
	stranger.Stop()
	s.sql(
		"UPDATE kleeblatt.revocations SET applied = applied - interval '1 year', expires = now() WHERE jti LIKE 'e30%'",
	)

	complete := e2e.ReadFile(t, s.configFile)
	testutil.WriteFile(t, s.configFile, strings.ReplaceAll(complete, wamp.ProcedureRevokeToken, "other.procedure"))
	node.Operate(e2e.Build, "reload")
	s.sql(
		"SELECT kleeblatt.revoke_token('denied'); UPDATE kleeblatt.revocations SET created = now() - interval '1 min' WHERE jti = 'denied'",
	)
	s.awaitAlarm(node, "postgres_revocation", "not_authorized", "{uri: kleeblatt.token.revoke, allow: call}")
	s.open(node, "ann", news).expectAll()
	testutil.WriteFile(t, s.configFile, complete)
	node.Operate(e2e.Build, "reload")
	s.awaitRevoked(node, "denied")
	s.awaitSQL("SELECT jti FROM kleeblatt.revocations ORDER BY jti", "corrected denied late")
}

// A node serves clients before it can read the database. The events there must wait for all
// revocations, whether an earlier cluster has applied those or not.
func TestEventsWaitForRevocationsAfterARestart(t *testing.T) {
	for name, columns := range map[string]string{"applied": "i, now(), NULL", "pending": "NULL, NULL, now()"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.sql("INSERT INTO kleeblatt.revocations (jti, log_n, applied, retry_at) " +
				fmt.Sprintf("SELECT 't' || i, %s FROM generate_series(1, %d) i", columns, *revocationCount))
			lastJTI := fmt.Sprint("t", *revocationCount)
			events := s.publish(news, 1)
			s.sql("ALTER SCHEMA kleeblatt RENAME TO hidden")

			s.Cluster = e2e.NewCluster(t, 1)
			s.configure(s.db.URL(), withTokens)
			node := s.Nodes[0]
			node.Flags = append(node.Flags, "--config", s.configFile)
			node.Start()
			s.AwaitMesh()
			s.startAuthorizer(node)

			ann := s.open(node, "ann", news)
			options := &client.Options{Login: client.Ticket("", token(lastJTI))}
			loggedOut := &page{Client: e2e.DialApplication(t, options, node.WS()), site: s}
			loggedOut.subscribe(news, 0)

			s.sql("ALTER SCHEMA hidden RENAME TO kleeblatt")
			start := time.Now()
			ann.expect(events)
			t.Logf("the event has waited for %v", time.Since(start))
			s.awaitRevoked(node, lastJTI)
			if got := loggedOut.numbers(); len(got) > 0 {
				t.Errorf("the revoked token got the events %v", got)
			}
		})
	}
}
