package session

import (
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Permission is an action on a URI or pattern.
type Permission struct {
	Action auth.Action
	Match  wamp.Match
	URI    string
}

// Grant is a permission, with the options of the request that needed it.
type Grant struct {
	Permission
	// Options is a MessagePack dict, as an authorizer gets it in a realm that imitates Crossbar. It
	// is "" if the authorizer gets only the match policy.
	Options string
}

// AuthorizerOptions returns the last argument of the authorizer for this grant.
func (g Grant) AuthorizerOptions() any {
	if g.Options == "" {
		return MatchOption(g.Match)
	}
	return codec.EncodedValue(g.Options)
}

// MatchOption returns the options of a request that has none apart from its match policy.
func MatchOption(match wamp.Match) codec.Dict {
	if match == wamp.Exact {
		return codec.Dict{}
	}
	return codec.Dict{{Key: "match", Value: match.String()}}
}

// GrantOrigin describes how a request was authorized. The zero value means that no authorizer was
// involved.
type GrantOrigin struct {
	ByAuthorizer bool
	Options      string // see Grant.Options
}

// HoldingKind is the type of a holding.
type HoldingKind uint8

const (
	HeldSubscription HoldingKind = iota + 1 // a subscription or a presence membership; Holding.ID is its id
	HeldRegistration                        // Holding.ID is the registration id
	HeldTestament                           // Holding.ID is the testament's sort key
	PendingRead                             // a call that reads past events; Holding.ID is the call id
	PendingRequest                          // a SUBSCRIBE or REGISTER that has no response yet; Holding.ID is 0
)

// Holding identifies something that a session holds or waits for, and that depends on a grant.
type Holding struct {
	Kind HoldingKind
	ID   uint64
}

// HeldGrant is a holding with the grant that it depends on.
type HeldGrant struct {
	Holding
	Grant
	ByAuthorizer bool
}

// DefersToAuthorizer reports whether the session's authorizer decides about a permission to which
// no rule applies. Otherwise the permission is denied.
func (s *Session) DefersToAuthorizer(p Permission) bool {
	return s.Role.Authorizer != nil && !auth.NeedsExactRule(p.Action, p.URI) && !s.PrefixNeedsRule(p.Match, p.URI)
}

// PrefixNeedsRule reports whether the session has an authorizer that must not decide about a
// pattern, because it is a prefix that ends within a component. An authorizer that ignores the
// match policy would take the prefix app.inbox.ann for ann's own topic, although it also covers
// app.inbox.anna. Crossbar passes such prefixes to its authorizers, and so do realms like it.
func (s *Session) PrefixNeedsRule(match wamp.Match, uri string) bool {
	endsWithinComponent := match == wamp.Prefix && uri != "" && !strings.HasSuffix(uri, ".")
	return endsWithinComponent && s.Role.Authorizer != nil && !s.Realm.LikeCrossbar
}

// HookOutcome is the combined result of all hooks for one message.
type HookOutcome uint8

const (
	HookPassed HookOutcome = iota // no hook stopped the message, but one may have replaced its payload
	HookRefused
	HookDropped
	HookEndedSession // the session has reached maxHookFailures
)
