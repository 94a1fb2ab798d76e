package sidecar

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const (
	// loginTimeout is how long the sidecar waits for HELLO, and again for AUTHENTICATE.
	loginTimeout = 10 * time.Second
	// maxHelloBytes equals a node's limit.
	maxHelloBytes = transport.DefaultFirstMessageBytesMax
)

// loginState holds what the client's dials share.
type loginState struct {
	program *program

	// The tokens of kleeblatt.session.renew replace the ticket. The offered one counts before a node
	// has accepted it, because the earlier one may expire while that call waits for a session.
	offeredToken, acceptedToken atomic.Pointer[string]

	mu        sync.Mutex
	mayAsk    bool // the program can still be challenged
	hasTicket bool
	ticket    string
	sessionID uint64
	details   []byte // the details of the first WELCOME
}

// logIn reads HELLO, opens the relay and sends WELCOME. If it fails, it has refused the program.
func (p *program) logIn() bool {
	cfg := p.sidecar.cfg.Client
	hello, ok := p.receiveHello()
	if !ok || !p.admit(&hello) {
		return false
	}

	// Notices must follow WELCOME, and need the relay.
	welcomed := make(chan struct{})
	defer close(welcomed)
	cfg.Realm = p.realm
	cfg.Serializer = p.serializer
	cfg.Notify = func(n client.Notice) {
		if n.Kind != client.Unreached || p.isWelcomed.Load() {
			<-welcomed
			p.onNotice(n)
		}
	}

	hello.Agent = cmp.Or(p.sidecar.cfg.Agent, hello.Agent)
	login := &p.login
	relay, err := client.DialRelay(p.sidecar.closing, cfg, &client.RelayLogin{
		Hello:     hello,
		Ticket:    login.getTicket,
		OnWelcome: login.onWelcome,
		Share:     p.conn.outputShare,
	})
	if err == nil {
		p.relay = relay
		p.conn.outputShare.notifyOfRelief(relay.ResumeReading)
		p.welcome(login)
	} else if p.sidecar.closing.Err() == context.Canceled {
		p.end(endShutdown)
	} else {
		p.end(endingOf(err))
	}
	return err == nil
}

// expect receives a message of the login.
func (p *program) expect(t wamp.MessageType, m *codec.Message) bool {
	message, ok := p.nextMessage(time.After(loginTimeout))
	if !ok {
		p.end(ending{wamp.ErrTimeout, "the program has not sent " + t.String(), true})
		return false
	}

	switch err := p.parser.Parse(p.serializer, message, m); {
	case err != nil && t == wamp.Authenticate: // err may quote the secret, and the reason is logged
		p.end(violation("the response to CHALLENGE is malformed"))
	case err != nil:
		p.end(violation(err.Error()))
	case m.Type == wamp.Abort:
		p.end(ending{string(m.URI), "the program has aborted its login", true})
	case m.Type != t:
		p.end(violation("expected " + t.String() + ", but got " + m.Type.String()))
	case len(m.URI)+len(m.Dict) > maxHelloBytes:
		p.end(violation(t.String() + " exceeds 64 KiB"))
	default:
		return true
	}
	return false
}

// receiveHello returns a copy of the program's HELLO.
func (p *program) receiveHello() (details codec.HelloDetails, ok bool) {
	var m codec.Message
	if !p.expect(wamp.Hello, &m) {
		return details, false
	}

	var hello codec.Hello
	err := p.parser.ParseHelloDetails(p.serializer, m.Dict, &hello)
	switch {
	case err != nil:
		p.end(violation(err.Error()))
		return details, false
	case !hello.HasAnyRole:
		p.end(violation("HELLO must announce a role"))
		return details, false
	case m.URI != nil && len(m.URI) == 0:
		p.end(ending{reason: wamp.ErrInvalidURI, text: "the realm is empty"})
		return details, false
	}

	p.realm = string(m.URI)
	p.roles = hello.Roles
	p.takesGoodbyeAsFinal.Store(hello.TakesGoodbyeAsFinal())

	details = codec.HelloDetails{
		Roles:      hello.Roles,
		AuthID:     string(hello.AuthID),
		Agent:      string(hello.Agent),
		OmitsRealm: m.URI == nil,
	}
	for _, method := range hello.AuthMethods {
		details.AuthMethods = append(details.AuthMethods, string(method))
	}
	if hello.AuthRole != nil {
		details.Other = append(details.Other, codec.DictEntry{Key: "authrole", Value: string(hello.AuthRole)})
	}
	if hello.AuthExtra != nil {
		extra := codec.EncodedValue(bytes.Clone(hello.AuthExtra))
		details.Other = append(details.Other, codec.DictEntry{Key: "authextra", Value: extra})
	}
	return details, true
}

// admit decides whether the sidecar logs in for the program. It removes the methods from hello that
// the sidecar cannot repeat at another node.
func (p *program) admit(hello *codec.HelloDetails) bool {
	cfg := &p.sidecar.cfg
	switch {
	case cfg.LocalTicket != nil:
		return p.checkLocalTicket(hello.AuthMethods)
	case cfg.Client.Credentials != nil, len(hello.AuthMethods) == 0: // credentials imply a private socket
		return true
	}

	hello.AuthMethods = slices.DeleteFunc(hello.AuthMethods, func(method string) bool {
		return method != auth.MethodAnonymous && method != auth.MethodTicket
	})
	if len(hello.AuthMethods) == 0 {
		p.end(ending{
			reason: wamp.ErrNoMatchingAuthMethod,
			text: "the sidecar can repeat only anonymous and ticket logins: " +
				"start it with --authid, --authmethod and --secret-file",
		})
		return false
	}
	return true
}

func (p *program) checkLocalTicket(methods []string) bool {
	if !slices.Contains(methods, auth.MethodTicket) {
		p.end(ending{reason: wamp.ErrNoMatchingAuthMethod, text: "log in with the sidecar's local ticket"})
		return false
	}

	ticket, ok := p.challenge()
	if !ok {
		return false
	}

	got := sha256.Sum256([]byte(ticket))
	want := sha256.Sum256([]byte(p.sidecar.cfg.LocalTicket()))
	if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
		p.end(ending{reason: wamp.ErrAuthenticationDenied, text: "the ticket is not the sidecar's local ticket"})
		return false
	}
	return true
}

// challenge requests the program's ticket.
func (p *program) challenge() (ticket string, ok bool) {
	p.send(codec.AppendChallenge(nil, p.serializer, auth.MethodTicket, nil))

	var m codec.Message
	if !p.expect(wamp.Authenticate, &m) {
		return "", false
	}
	return string(m.URI), true
}

// getTicket returns the program's latest ticket. It challenges the program when a node first
// requests one.
func (l *loginState) getTicket() (string, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.mayAsk {
		l.mayAsk = false
		l.ticket, l.hasTicket = l.program.challenge()
	}
	if token := cmp.Or(l.offeredToken.Load(), l.acceptedToken.Load()); token != nil && l.sessionID != 0 {
		return *token, l.hasTicket
	}
	return l.ticket, l.hasTicket
}

// offerToken records the token in a call of kleeblatt.session.renew. It returns nil if there is
// none.
func (l *loginState) offerToken(m *codec.Message) *string {
	s := l.program.serializer
	args := codec.EncodedArguments(s, m.Payload)
	if len(args) == 0 {
		return nil
	}
	token, isText := codec.DecodeText(s, args[0])
	if !isText {
		return nil
	}

	l.offeredToken.Store(&token)
	return &token
}

// settleToken records a node's response to an offered token.
func (l *loginState) settleToken(token *string, isAccepted bool) {
	if isAccepted {
		l.acceptedToken.Store(token)
	}
	l.offeredToken.CompareAndSwap(token, nil)
}

func (l *loginState) onWelcome(m *codec.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.sessionID == 0 {
		l.mayAsk = false
		l.sessionID = m.Request
		l.details = bytes.Clone(m.Dict)
	}
}

// welcome passes the first WELCOME on, without the features that the sidecar does not offer.
func (p *program) welcome(login *loginState) {
	var details codec.WelcomeDetails
	p.parser.ParseWelcomeDetails(p.serializer, login.details, &details)
	codec.EachDictEntry(p.serializer, login.details, func(key string, value []byte) {
		if key == "authextra" {
			codec.EachDictEntry(p.serializer, value, func(key string, value []byte) {
				details.AuthExtra = append(details.AuthExtra,
					codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
			})
		}
	})

	isWithheld := func(feature string) bool {
		return strings.HasPrefix(feature, "x_") || feature == "progressive_call_invocations"
	}
	details.BrokerFeatures = slices.DeleteFunc(details.BrokerFeatures, isWithheld)
	details.DealerFeatures = slices.DeleteFunc(details.DealerFeatures, isWithheld)
	details.SCRAMServerSignature = "" // AuthExtra has it

	// Autobahn rejects a method that it has not used.
	if cfg := &p.sidecar.cfg; cfg.LocalTicket != nil {
		details.AuthMethod = auth.MethodTicket
	} else if cfg.Client.Credentials != nil {
		details.AuthMethod = ""
	}

	p.sessionID = login.sessionID
	message := codec.AppendWelcome(nil, p.serializer, p.sessionID, &details)
	p.endIfTooLarge(message)

	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()
	p.conn.send(message)
	p.isWelcomed.Store(true)
}
