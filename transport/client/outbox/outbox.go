package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"time"

	engine "kleeblatt/internal/client"
	sender "kleeblatt/internal/client/outbox"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

// Errors of an outbox. Test for them with [errors.Is].
var (
	// ErrFull means that a record was not stored, because of [Options.MaxBytes] or a full disk.
	ErrFull = sender.ErrFull
	// ErrDamaged means that the file is damaged. See [Options.Repair].
	ErrDamaged = sender.ErrDamaged
	// ErrLocked means that another outbox, possibly in another process, has the file open.
	ErrLocked = errors.New("the file is in use")
	// ErrMismatch means that the file belongs to another realm, procedure or user, or has a format
	// that this version cannot read.
	ErrMismatch = errors.New("the file does not match")
	// ErrWrongUser means that the outbox sends nothing, because the client is connected under
	// another authid than [Options.User]. It also matches [client.ErrUserChanged].
	ErrWrongUser = sender.ErrWrongUser
	// ErrNotFound means that no failing or rejected record has the given key.
	ErrNotFound = sender.ErrNotFound
	// ErrClosed means that the outbox has been closed.
	ErrClosed = sender.ErrClosed
)

// Options configures [Open]. Procedure is required, and so is either User or Anonymous.
type Options struct {
	// Procedure is the procedure that receives each record as its only argument.
	Procedure string
	// User is the authid under which the records are sent. Under any other, they stay on disk.
	User string
	// Anonymous makes the outbox send its records in anonymous sessions, and only in those.
	Anonymous bool
	// MaxBytes limits the stored records, including rejected ones. A record counts its size as
	// JSON plus 64 bytes, and the file is somewhat larger than that sum. The default is 256 MiB.
	MaxBytes int64
	// Ordered sends one record at a time, oldest first, so a failing record blocks the rest.
	Ordered bool
	// Repair makes Open replace a damaged file instead of failing. The new file has the records
	// that are still intact, the old one is kept under another name, and OnError is called.
	Repair bool
	// OnError receives the problems that need attention: calls that start to fail, a rejected
	// record, [ErrWrongUser], and failures of the disk. It must not call Close. The default writes
	// to the standard log package.
	OnError func(error)
}

// Outbox is an open outbox. It is safe for concurrent use.
type Outbox struct{ box *sender.Box }

// Open opens or creates the outbox in the file at path, and sends its records through c whenever
// that is connected. To start while no node is reachable, dial with [client.Options.Background].
func Open(c *client.Client, path string, o Options) (*Outbox, error) {
	switch {
	case !wamp.ValidURI([]byte(o.Procedure), wamp.Exact, false):
		return nil, engine.InvalidRequestf("outbox: Options.Procedure %q is not a valid URI", o.Procedure)
	case o.Anonymous == (o.User != ""):
		return nil, engine.InvalidRequestf("outbox: set either Options.User or Options.Anonymous")
	case o.MaxBytes < 0:
		return nil, engine.InvalidRequestf("outbox: Options.MaxBytes must not be negative")
	}
	report := o.OnError
	if report == nil {
		report = func(err error) { log.Printf("outbox: %q", err) }
	}
	conn := engine.FromPublic(c)
	owner := fileOwner{Realm: conn.Realm(), Procedure: o.Procedure, User: o.User}
	store, err := openStore(path, owner)
	if damage := err; errors.Is(damage, ErrDamaged) {
		if !o.Repair {
			return nil, fmt.Errorf("%w; set Options.Repair to continue with the intact records", damage)
		}
		summary, repairErr := repairFile(path, owner)
		if repairErr != nil {
			return nil, fmt.Errorf("%w; the repair failed: %w", damage, repairErr)
		}
		report(fmt.Errorf("%w; %s", damage, summary))
		store, err = openStore(path, owner)
	}
	if err != nil {
		return nil, err
	}
	box, err := sender.Open(conn, store, sender.Options{
		Procedure: o.Procedure, User: o.User, MaxBytes: o.MaxBytes, Ordered: o.Ordered,
		OnError: func(err error) {
			engine.RunCallback(c, "outbox.Options.OnError", func() { report(toPublicError(err)) })
		},
	})
	if err != nil {
		store.Close()
		return nil, err
	}
	return &Outbox{box}, nil
}

// Send stores a record and returns its key, once the record would survive a power failure. It does
// not wait for the network, and concurrent calls share one write to the disk. The record is encoded
// as one argument of [client.Args].
func (o *Outbox) Send(record any) (key string, err error) {
	v := client.Args(record)
	list, keywords, err := v.JSON()
	if err != nil {
		return "", err
	}
	if v.Len() != 1 || string(keywords) != "{}" {
		return "", engine.InvalidRequestf("outbox: a record must be one positional argument; use a struct or a map")
	}
	if _, isForwarded := record.(client.Values); isForwarded { // it may have a NaN, for which list has null
		if err := v.Decode(new(any)); err != nil {
			return "", engine.InvalidRequest(err)
		}
	}
	return o.box.Send(list[1 : len(list)-1])
}

// Status describes the backlog of an outbox.
type Status struct {
	Pending  int       // the number of records that wait for delivery, including failing ones
	Failing  int       // the number of pending records whose latest delivery has failed
	Rejected int       // the number of records that are not sent again unless you retry them
	Bytes    int64     // the size of all records, as counted for Options.MaxBytes
	Oldest   time.Time // when the oldest pending record was stored; zero if there is none
	// Err is the reason why records are not being delivered, or nil. Being offline is no error.
	Err error
}

// Status returns the current backlog. Its cost does not depend on the number of records.
func (o *Outbox) Status() Status {
	s := Status(o.box.Status())
	s.Err = toPublicError(s.Err)
	return s
}

// Record is a record whose delivery has failed.
type Record struct {
	// Key identifies the record. The callee receives it as [client.Invocation.OutboxKey].
	Key  string
	Time time.Time // when the record was stored
	// Values has the record as its only argument.
	client.Values
	// Err has the URI and the message of the latest failure.
	Err *client.Error
}

// Failing returns the records that are being retried after a failure, oldest first.
func (o *Outbox) Failing() ([]Record, error) { return o.listRecords(false) }

// Rejected returns the records that have failed with kleeblatt.error.rejected or
// wamp.error.payload_size_exceeded, oldest first. They stay until you retry or remove them.
func (o *Outbox) Rejected() ([]Record, error) { return o.listRecords(true) }

func (o *Outbox) listRecords(rejected bool) ([]Record, error) {
	stored, err := o.box.List(rejected)
	var records []Record
	for _, r := range stored {
		records = append(records, Record{
			r.Key, r.StoredAt, client.Args(json.RawMessage(r.Value)), client.NewError(r.Failure.URI, r.Failure.Message),
		})
	}
	return records, err
}

// Retry sends a failing or rejected record again at once, with the same key.
func (o *Outbox) Retry(key string) error { return o.box.Retry(key) }

// Remove deletes a failing or rejected record. A call that is in flight may still deliver it.
func (o *Outbox) Remove(key string) error { return o.box.Remove(key) }

// Flush waits until every record has been delivered, rejected or removed. It fails with
// [ErrDamaged] if damage to the file keeps the pending records from being delivered. Like a
// request, it fails with [client.ErrMayHaveRun] behind a stuck handler. The delivery continues.
func (o *Outbox) Flush(ctx context.Context) error { return o.box.Flush(ctx) }

// Close stops sending and closes the file. Undelivered records are sent after the next Open.
func (o *Outbox) Close() error { return o.box.Close() }

// deliveryError has the text of an error of the sender, and unwraps to the WAMP error that caused
// it.
type deliveryError struct {
	error
	cause *client.Error
}

func (e deliveryError) Unwrap() error { return e.cause }

func toPublicError(err error) error {
	var f *sender.Failure
	if errors.As(err, &f) {
		return deliveryError{err, client.NewError(f.URI, f.Message)}
	}
	return err
}
