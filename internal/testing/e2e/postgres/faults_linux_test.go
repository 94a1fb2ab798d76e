package postgres

import (
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/pgserver"
	"kleeblatt/internal/testing/ports"
)

// slowRelay makes a batch take about half a second, so that a fault interrupts one.
const slowRelay = "    limits: {rate: 1000, burst: 50}"

// interrupt causes a fault while events are arriving.
func (s *site) interrupt(g *page, fault func()) {
	before := s.last
	s.publish(news, 1500)
	s.await("the first event", func() (any, bool) { return nil, len(g.numbers()) > before })
	fault()
	s.publish(news, 10)
}

func TestHolderStops(t *testing.T) {
	for name, stop := range map[string]func(*e2e.Node){"killed": (*e2e.Node).Kill, "shut down": (*e2e.Node).Stop} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			holder, other := s.start(3, s.db.URL(), slowRelay)
			ann := s.open(other, "ann", news)
			s.awaitStatus(other, "postgres: node "+holder.Name+" relays")
			s.interrupt(ann, func() { stop(holder) })
			ann.expectAll()
		})
	}
}

func TestHolderIsPartitioned(t *testing.T) {
	s := newSite(t)
	c, network := e2e.NewNetworkCluster(t)
	holder, other := s.startCluster(c,
		fmt.Sprintf("host=%s port=%d user=%s dbname=postgres", s.db.Dir, s.db.Port, pgserver.Superuser), slowRelay)
	ann := s.open(other, "ann", news)
	bob := s.open(holder, "bob", news)
	s.interrupt(ann, func() { network.SetPort(slices.Index(c.Nodes, holder), "down") })
	ann.expectAll()
	network.SetPort(slices.Index(c.Nodes, holder), "up")
	bob.expectAll()
	ann.expectAll()
}

func TestHolderFreezesAndDatabaseCrashesBehindPgBouncer(t *testing.T) {
	need(t, "pgbouncer")
	s := newSite(t)
	s.sql(
		"ALTER DATABASE postgres SET default_transaction_isolation = serializable; ALTER DATABASE postgres SET synchronous_commit = off",
	)
	holder, other := s.start(3,
		s.own(s.db.NewPooler(ports.New(t))).URL()+"&pgbouncer=true&pool_size=10&options=-c%20jit%3Doff", slowRelay)
	ann := s.open(other, "ann", news)
	s.interrupt(ann, func() { holder.Signal(syscall.SIGSTOP) })
	ann.expectAll()
	s.interrupt(ann, func() {
		s.db.Halt()
		s.awaitAlarm(other, "postgres_failing")
		s.awaitStatus(other, ": ready")
		s.must(s.db.Start())
		s.use(s.db)
	})
	ann.expectAll()
	holder.Signal(syscall.SIGCONT)
	s.AwaitMesh()
	ann.expectAll()
}

func TestConnectionGoesSilent(t *testing.T) {
	s := newSite(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	proxy := faultproxy.New(nil)
	t.Cleanup(proxy.Close)
	proxy.Add(listener, "database", s.db.Address())
	node, _ := s.start(1, pgserver.URL(listener.Addr().String(), s.db.Address())+"&connect_timeout=2", slowRelay)
	ann := s.open(node, "ann", news)
	s.interrupt(ann, func() { t.Cleanup(proxy.Stall(faultproxy.All)) })
	ann.expectAll()
}

func TestReplicaIsPromoted(t *testing.T) {
	s := newSite(t)
	replica := s.own(s.db.NewReplica(ports.New(t), "fsync=off"))
	// The numbers are an hour ahead, as if the replica's clock were behind.
	s.sql(
		"SELECT kleeblatt.current_lease(); UPDATE kleeblatt.batch SET base_n = date_part('epoch', now() + '1 hour') * 1e6",
	)
	node, _ := s.start(1, pgserver.URL(replica.Address(), s.db.Address()), "")
	ann := s.open(node, "ann", news)
	ann.expect(s.publish(news, 20))
	s.awaitEmptyQueues()

	// The replica has an unconfirmed batch, and misses its confirmation and all later commits.
	s.failing.Store(relayUser, "wamp.error.unavailable")
	ann.subscribe("other.news", 0)
	s.sql(s.events(news, 10) + s.events("other.news", 10))
	ann.expect(numbers(1, 30))
	position := s.sql("SELECT pg_current_wal_flush_lsn()")
	s.awaitSQL("SELECT replay_lsn >= '"+position+"' FROM pg_stat_replication", "t")
	replica.Halt()
	s.failing.Clear()
	s.publish(news, 1200)
	ann.expectAll()

	s.db.Halt()
	s.must(replica.Start())
	s.use(replica)
	s.sql("SELECT pg_promote()")
	s.publish(news, 20)
	ann.expectAll()
}

func TestLostMachineDelaysOnlyTheRecheckedUser(t *testing.T) {
	s := newSite(t)
	holder, other := s.start(3, s.db.URL(), "")
	ann := s.open(other, "ann", news, room)
	bob := s.open(other, "bob", news, room)
	holder.Signal(syscall.SIGSTOP) // like a lost machine, it neither responds nor refuses
	s.denied.Store("bob "+room, true)
	s.sql(s.events(room, 600) + "SELECT kleeblatt.recheck('bob')")
	bobsNews := s.publish(news, 600)
	ann.expect(numbers(1, s.last))

	s.sql("UPDATE kleeblatt.rechecks SET created = now() - interval '1 minute'")
	s.awaitAlarm(other, "postgres_behind", `user "bob"`, "node "+holder.Name, "kleeblatt forget")
	s.awaitStatus(other, "the oldest row is", "1200 held")
	s.awaitAlarm(other, "partition", holder.Name)
	bob.expect()
	other.Forget(holder)
	bob.expect(bobsNews, s.publish(news, 1))
	ann.expectAll()
}
