package outbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	bolt "go.etcd.io/bbolt"

	"kleeblatt/internal/base/boltfile"
	engine "kleeblatt/internal/client"
	sender "kleeblatt/internal/client/outbox"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/golden"
	"kleeblatt/transport/client"
)

const procedure = "plant.ingest"

var anonymous = Options{Procedure: procedure, Anonymous: true, OnError: func(error) {}}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func dial(t *testing.T, connect func(context.Context) (net.Conn, error)) *client.Client {
	ctx := engine.WithTimers(t.Context(), engine.Timers{MaxBackoff: 5 * time.Millisecond})
	c := must(client.Dial(ctx, nil, &client.Options{Connect: connect, Background: true}))
	t.Cleanup(func() { c.Close() })
	return c
}

func dialOffline(t *testing.T) *client.Client {
	return dial(t, func(ctx context.Context) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
}

// dialWithCallee starts a node, and returns a client that has registered the procedure there.
func dialWithCallee(t *testing.T, ingest func(key string, value int) error) *client.Client {
	n := nodetest.Start(t, "--admin", "off", "--gossip", "off", "--workers", "1", "--listen", "ws://127.0.0.1:0/ws")
	c := dial(t, func(context.Context) (net.Conn, error) { return n.Dial() })

	var mu sync.Mutex
	must(c.Register(patient(t), procedure, nil, func(_ context.Context, call *client.Invocation) (any, error) {
		mu.Lock()
		defer mu.Unlock()

		var value int
		if err := call.Decode(&value); err != nil {
			return nil, err
		}
		return nil, ingest(call.OutboxKey, value)
	}))
	return c
}

func open(t *testing.T, c *client.Client, path string, o Options) *Outbox {
	t.Helper()
	box, err := Open(c, path, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { box.Close() })
	return box
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "outbox.db") }

func TestRecordsFromAnOfflineRunAreDeliveredWithTheirKeys(t *testing.T) {
	path := newPath(t)
	began := time.Now()
	box := open(t, dialOffline(t), path, anonymous)
	want := map[string]int{}
	for i := range 20 {
		want[must(box.Send(i))] = i
	}

	status := box.Status()
	if status.Pending != 20 {
		t.Errorf("%d records are pending while offline, want 20", status.Pending)
	}
	if status.Err != nil {
		t.Errorf("the offline outbox reports the error %v, want none", status.Err)
	}
	if now := time.Now(); status.Oldest.Before(began.Round(0)) || status.Oldest.After(now) {
		t.Errorf("the oldest record is from %v, want a time between %v and %v", status.Oldest, began, now)
	}
	box.Close()

	random := rand.New(rand.NewPCG(1, 2))
	got := map[string]int{}
	box = open(t, dialWithCallee(t, func(key string, value int) error {
		if random.IntN(3) == 0 {
			return errors.New("the database is busy")
		}
		got[key] = value
		return nil
	}), path, anonymous)
	must(0, box.Flush(patient(t)))

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the delivered records differ (-want +got):\n%s", diff)
	}
	if status := box.Status(); status != (Status{}) {
		t.Errorf("the status after Flush is %+v, want an empty outbox", status)
	}
}

func TestRejectedRecordsStayUntilRetriedOrRemoved(t *testing.T) {
	seen := map[string]bool{}
	c := dialWithCallee(t, func(key string, _ int) error {
		if seen[key] {
			return nil
		}
		seen[key] = true
		return client.NewError("kleeblatt.error.rejected", "out of range")
	})
	path := newPath(t)
	o := anonymous
	o.MaxBytes = 2 * 65
	box := open(t, c, path, o)

	first := must(box.Send(1))
	second := must(box.Send(2))
	must(0, box.Flush(patient(t)))
	box.Close()

	box = open(t, c, path, o)
	rejected := must(box.Rejected())
	if len(rejected) != 2 {
		t.Fatalf("the reopened outbox has the rejected records %+v, want two", rejected)
	}
	if rejected[0].Key != first {
		t.Fatalf("the first rejected record has the key %s, want %s", rejected[0].Key, first)
	}
	if got := rejected[1].String(); got != "[2]" {
		t.Fatalf("the second rejected record is %s, want [2]", got)
	}
	if want := "kleeblatt.error.rejected: out of range"; rejected[1].Err.Error() != want {
		t.Fatalf("the second rejected record has the error %v, want %s", rejected[1].Err, want)
	}

	if _, err := box.Send(3); !errors.Is(err, ErrFull) {
		t.Errorf("Send to an outbox full of rejected records returned %v, want ErrFull", err)
	}

	must(0, errors.Join(box.Retry(first), box.Remove(second), box.Flush(patient(t))))
	if err := box.Remove(second); !errors.Is(err, ErrNotFound) {
		t.Errorf("removing a record again returned %v, want ErrNotFound", err)
	}
	if status := box.Status(); status != (Status{}) {
		t.Errorf("the status after Retry and Remove is %+v, want an empty outbox", status)
	}
}

func TestOpenRefuses(t *testing.T) {
	c := dialOffline(t)
	path := newPath(t)
	box := open(t, c, path, anonymous)

	if !testing.Short() { // waits 1 s for the lock
		if _, err := Open(c, path, anonymous); !errors.Is(err, ErrLocked) {
			t.Errorf("opening a file that is open returned %v, want ErrLocked", err)
		}
	}

	for _, record := range []any{make(chan int), client.Keywords{"a": 1}, client.Args(1, 2)} {
		if _, err := box.Send(record); !errors.Is(err, client.ErrInvalidRequest) {
			t.Errorf("sending a record of type %T returned %v, want ErrInvalidRequest", record, err)
		}
	}

	box.Close()
	if _, err := box.Send(1); !errors.Is(err, ErrClosed) {
		t.Errorf("Send after Close returned %v, want ErrClosed", err)
	}

	for _, test := range []struct {
		o    Options
		want error
	}{
		{Options{Procedure: procedure}, client.ErrInvalidRequest},
		{Options{Procedure: procedure, User: "ann", Anonymous: true}, client.ErrInvalidRequest},
		{Options{Anonymous: true}, client.ErrInvalidRequest},
		{Options{Procedure: procedure, User: "ann", Repair: true}, ErrMismatch},
		{Options{Procedure: "plant.other", Anonymous: true}, ErrMismatch},
	} {
		if _, err := Open(c, path, test.o); !errors.Is(err, test.want) {
			t.Errorf("Open with %+v returned %v, want %v", test.o, err, test.want)
		}
	}

	db := must(boltfile.Open(path, boltfile.Options{}))
	must(0, db.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte(metaBucket)).Put([]byte(headerKey),
			boltfile.AddChecksum([]byte(headerKey), []byte{0, 0, 0, 2}))
	}))
	db.Close()

	_, err := Open(c, path, anonymous)
	if !errors.Is(err, ErrMismatch) {
		t.Fatalf("opening a later format returned %v, want ErrMismatch", err)
	}
	if !strings.Contains(err.Error(), "format 2") {
		t.Errorf("opening a later format returned %v, want it to name format 2", err)
	}
}

var testOwner = fileOwner{Realm: "realm1", Procedure: procedure}

// writeRecords writes an outbox with n records, and returns its content.
func writeRecords(t *testing.T, n int) []byte {
	var records []sender.Record
	for i := range n {
		records = append(records, sender.Record{
			Seq:      uint64(i),
			Key:      fmt.Sprintf("%032x", i),
			StoredAt: time.Unix(1, 0),
			Value:    fmt.Append(nil, i),
		})
	}
	return must(os.ReadFile(must(writeTemporary(newPath(t), testOwner, records))))
}

// TestDamageIsNeverSilent checks that Open either finds every record or reports the damage.
func TestDamageIsNeverSilent(t *testing.T) {
	const records = 200
	c := dialOffline(t)
	path := newPath(t)
	intact := writeRecords(t, records)
	used := len(bytes.TrimRight(intact, "\x00"))

	reported := 0
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		file := slices.Clone(intact)
		page := random.IntN(used) / boltfile.PageSize * boltfile.PageSize
		switch seed % 4 {
		case 0:
			file = file[:random.IntN(2)*random.IntN(used)]
		case 1:
			clear(file[page : page+boltfile.PageSize])
		default:
			file[page+random.IntN([]int{32, 100, boltfile.PageSize}[random.IntN(3)])] ^= 1 << random.IntN(8)
		}
		must(0, os.WriteFile(path, file, 0o600))

		box, err := Open(c, path, anonymous)
		if errors.Is(err, ErrDamaged) {
			reported++
			continue
		}
		if err != nil {
			t.Fatalf("seed %d: opening the damaged file returned %v, want ErrDamaged or success", seed, err)
		}
		if n := box.Status().Pending; n != records {
			t.Fatalf("seed %d: the damaged file opened silently with %d records, want all %d", seed, n, records)
		}
		box.Close()
	}

	if reported < 100 {
		t.Errorf("only %d kinds of damage had an effect, want at least 100", reported)
	}
}

func TestRepairKeepsTheIntactRecords(t *testing.T) {
	path := newPath(t)
	file := writeRecords(t, 200)
	file[bytes.Index(file, encodeRecord(sender.Record{Key: fmt.Sprintf("%032x", 77), StoredAt: time.Unix(1, 0)}))]++
	must(0, os.WriteFile(path, file, 0o600))

	var reported error
	box := open(t, dialOffline(t), path,
		Options{Procedure: procedure, Anonymous: true, Repair: true, OnError: func(err error) { reported = err }})

	if !errors.Is(reported, ErrDamaged) {
		t.Errorf("the repair reported %v, want ErrDamaged", reported)
	}
	if n := box.Status().Pending; n != 199 {
		t.Errorf("the repair kept %d records, want the 199 intact ones", n)
	}

	old := must(filepath.Glob(path + ".*"))
	if len(old) != 1 {
		t.Fatalf("the repair left the files %v, want one copy of the damaged file", old)
	}
	if !bytes.Equal(must(os.ReadFile(old[0])), file) {
		t.Errorf("%s differs from the damaged file, want an exact copy", old[0])
	}
}

func TestDamageWhileOpenFailsSend(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"deleted":     os.Remove,
		"replaced":    func(path string) error { return os.Rename(must(writeTemporary(path, testOwner, nil)), path) },
		"truncated":   func(path string) error { return os.Truncate(path, 2*boltfile.PageSize) },
		"overwritten": func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte{0xA5}, 1<<16), 0) },
		"restored":    func(path string) error { return os.WriteFile(path, must(os.ReadFile(path+".backup")), 0) },
	} {
		path := newPath(t)
		box := open(t, dialOffline(t), path, anonymous)
		must(box.Send(0))
		must(0, os.WriteFile(path+".backup", must(os.ReadFile(path)), 0o600))
		must(box.Send(1))

		must(0, damage(path))

		if _, err := box.Send(2); !errors.Is(err, ErrDamaged) {
			t.Errorf("after the file was %s, Send returned %v, want ErrDamaged", name, err)
		}
		if err := box.Status().Err; !errors.Is(err, ErrDamaged) {
			t.Errorf("after the file was %s, Status reports %v, want ErrDamaged", name, err)
		}
		if err := box.Flush(patient(t)); !errors.Is(err, ErrDamaged) {
			t.Errorf("after the file was %s, Flush returned %v, want ErrDamaged", name, err)
		}
	}
}

func TestRecordDamagedWhileOpenFailsFlush(t *testing.T) {
	path := newPath(t)
	// The first attempt ends only after the damage, because storing its failure moves the record to
	// another page.
	damaged := make(chan struct{})
	box := open(t, dialWithCallee(t, func(string, int) error {
		<-damaged
		return errors.New("the database is busy")
	}), path, anonymous)
	must(box.Send(123456789))

	file := must(os.OpenFile(path, os.O_WRONLY, 0))
	defer file.Close()
	must(file.WriteAt([]byte("0"), int64(bytes.Index(must(os.ReadFile(path)), []byte("123456789")))))
	close(damaged)

	if err := box.Flush(patient(t)); !errors.Is(err, ErrDamaged) {
		t.Errorf("Flush with a damaged record returned %v, want ErrDamaged", err)
	}
}

func TestCopyThatIsRestoredDuringATransactionFailsIt(t *testing.T) {
	path := newPath(t)
	older := writeRecords(t, 3)
	must(0, os.WriteFile(path, older, 0o600))
	s := must(openStore(path, testOwner))
	defer s.Close()
	must(0, s.Delete([]uint64{0}))

	restore := func(*bolt.Bucket) error { return os.WriteFile(path, older, 0) }
	if err := s.runTransaction(s.db.Update, restore); !errors.Is(err, ErrDamaged) {
		t.Errorf("a transaction during which a copy was restored returned %v, want ErrDamaged", err)
	}
}

// fullDisk is a store that refuses all writes while isFull is set.
type fullDisk struct {
	*store
	isFull atomic.Bool
}

func (d *fullDisk) write(f func() error) error {
	if d.isFull.Load() {
		return ErrFull
	}
	return f()
}

func (d *fullDisk) Put(records ...sender.Record) error {
	return d.write(func() error { return d.store.Put(records...) })
}

func (d *fullDisk) Delete(seqs []uint64) error {
	return d.write(func() error { return d.store.Delete(seqs) })
}

func (d *fullDisk) PutFailure(seq uint64, key string, f sender.Failure) error {
	return d.write(func() error { return d.store.PutFailure(seq, key, f) })
}

func TestFullDiskStopsSendButNotTheDelivery(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		const records = 100
		path := newPath(t)
		must(0, os.WriteFile(path, writeRecords(t, records), 0o600))

		var calls [records]atomic.Int32
		c := dialWithCallee(t, func(_ string, value int) error {
			switch n := calls[value].Add(1); {
			case value == 3:
				return client.NewError("kleeblatt.error.rejected", "three")
			case value == 5 && n == 1:
				return errors.New("the database is busy")
			}
			return nil
		})

		disk := &fullDisk{store: must(openStore(path, testOwner))}
		disk.isFull.Store(true)
		box := &Outbox{
			must(sender.Open(engine.FromPublic(c), disk,
				sender.Options{Procedure: procedure, Ordered: ordered, OnError: func(error) {}})),
		}

		must(0, box.Flush(patient(t)))
		for value := range calls {
			n := calls[value].Load()
			isExpectedRetry := value == 5 && n == 2
			if n != 1 && !isExpectedRetry {
				t.Errorf("record %d was sent %d times, want once, and again only after a failure", value, n)
			}
		}

		status := box.Status()
		if status.Pending != 0 {
			t.Errorf("%d records are pending after Flush on a full disk, want none", status.Pending)
		}
		if status.Failing != 0 {
			t.Errorf("%d records are failing after Flush on a full disk, want none", status.Failing)
		}
		if status.Rejected != 1 {
			t.Errorf("%d records are rejected after Flush on a full disk, want 1", status.Rejected)
		}
		if !errors.Is(status.Err, ErrFull) {
			t.Errorf("Status on a full disk reports %v, want ErrFull", status.Err)
		}
		if _, err := box.Send(1); !errors.Is(err, ErrFull) {
			t.Errorf("Send on a full disk returned %v, want ErrFull", err)
		}

		disk.isFull.Store(false)
		must(0, box.Close())
		status = open(t, dialOffline(t), path, anonymous).Status()
		if status.Pending != 0 {
			t.Errorf("%d records are pending after the disk has recovered, want none", status.Pending)
		}
		if status.Rejected != 1 {
			t.Errorf("%d records are rejected after the disk has recovered, want 1", status.Rejected)
		}
	}
}

// TestReadsFormat1 reads a file that the first version has written. Never rewrite it for a new
// format: add another.
func TestReadsFormat1(t *testing.T) {
	const fixture = "testdata/format1.db"
	want := []sender.Record{
		{Seq: 4, Key: strings.Repeat("0a", 16), StoredAt: time.Unix(1_700_000_000, 5), Value: []byte(`{"kwh":1.5}`)},
		{
			Seq:      7,
			Key:      strings.Repeat("f1", 16),
			StoredAt: time.Unix(1_700_000_001, 0),
			Value:    []byte(`-1`),
			Failure:  &sender.Failure{URI: "kleeblatt.error.rejected", Message: "negative"},
		},
	}
	if _, err := os.Stat(fixture); err != nil && *golden.Rewrite {
		must(0, os.WriteFile(fixture, must(os.ReadFile(must(writeTemporary(newPath(t), testOwner, want)))), 0o644))
	}

	var got []sender.Record
	err := readIntactRecords(fixture, testOwner, func(r sender.Record) { got = append(got, r) })
	if err != nil {
		t.Fatalf("read the file of format 1: %v", err)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the file of format 1 has the records %v, want %v", got, want)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(encodeRecord(sender.Record{
		Key:     strings.Repeat("0a", 16),
		Value:   []byte("1"),
		Failure: &sender.Failure{URI: "a.b", Message: "c"},
	}))

	f.Fuzz(func(t *testing.T, b []byte) {
		if r, ok := decodeRecord(encodeSeq(1), b); ok && !bytes.Equal(encodeRecord(r), b) {
			t.Errorf("decoding and encoding the record %x gave %x, want the same bytes", b, encodeRecord(r))
		}
	})
}

func TestOnlyThisPackageLinksBbolt(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the go command")
	}

	for pkg, want := range map[string]bool{
		"kleeblatt/transport/client":        false,
		"kleeblatt/transport/client/outbox": true,
	} {
		deps := must(exec.Command("go", "list", "-deps", pkg).Output())
		if got := bytes.Contains(deps, []byte("go.etcd.io/bbolt")); got != want {
			t.Errorf("%s links bbolt: %v, want %v", pkg, got, want)
		}
	}
}
