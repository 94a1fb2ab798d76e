package metaapi

import (
	"fmt"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// revokeUserOrToken revokes a user or token, and responds with how many nodes have confirmed the
// revocation and which have not.
func (s *Service) revokeUserOrToken(q *route.Query, respond func(route.Response)) {
	key := revocation.Key{Realm: q.Realm, Kind: revocation.User, ID: q.Name}
	subject := "authid"
	if q.Kind == route.QueryRevokeToken {
		key.Kind = revocation.Token
		subject = "jti"
	}

	if prefixes := s.missingIssuerPrefixes(q); prefixes != nil {
		text := fmt.Sprintf("nothing was revoked because the %s does not name its issuer: "+
			"put the issuer's authid_prefix, one of %q, in front of it", subject, prefixes)
		respond(route.Response{Err: wamp.ErrInvalidArgument, Text: text})
		return
	}

	err := s.cluster.Revoke(key, func(r revocations.Result) { respond(confirmationResponse(q, r)) })
	if err != nil {
		respond(route.Response{Err: wamp.ErrUnavailable, Text: "nothing was revoked because " + err.Error() +
			": retry when some have expired, and lower jwt.lifetime so that they expire sooner"})
	}
}

// recheckUser authorizes a user's grants again.
func (s *Service) recheckUser(q *route.Query, respond func(route.Response)) {
	if prefixes := s.missingIssuerPrefixes(q); prefixes != nil {
		text := fmt.Sprintf("nothing was rechecked because the authid does not name its issuer: "+
			"put the issuer's authid_prefix, one of %q, in front of it", prefixes)
		respond(route.Response{Err: wamp.ErrInvalidArgument, Text: text})
		return
	}

	if !q.InBackground {
		s.cluster.RecheckUser(q.Realm, q.Name, func(r revocations.Result) { respond(confirmationResponse(q, r)) })
		return
	}

	forgotten := s.cluster.ForgottenNodes()
	err := s.cluster.StartRecheck(q.Realm, q.Name, func(stored, of int, unconfirmed []string) {
		respond(nodeCountResponse(q, "stored", stored, of, unconfirmed, forgotten))
	})
	if err != nil {
		respond(route.Response{Err: wamp.ErrUnavailable, Text: "nothing was rechecked because " + err.Error() +
			": retry when some have expired, or call without wait: false, which stores nothing"})
	}
}

func confirmationResponse(q *route.Query, r revocations.Result) route.Response {
	return nodeCountResponse(q, "confirmed", r.Confirmed, r.Confirmed+len(r.Unconfirmed), r.Unconfirmed, r.Forgotten)
}

// nodeCountResponse returns the response to a revocation or recheck that has been applied to its
// first argument.
func nodeCountResponse(q *route.Query, countKey string, count, of int, unconfirmed, forgotten []string) route.Response {
	if q.IgnoredArguments != "" {
		text := fmt.Sprintf("the call was applied only to %s (%s by %d of %d nodes), and ignored %s: "+
			"make one call for each, and pass options as keyword arguments",
			wamp.Quoted(q.Name), countKey, count, of, q.IgnoredArguments)
		return route.Response{Err: wamp.ErrInvalidArgument, Text: text}
	}

	result := codec.Dict{
		{Key: countKey, Value: count}, {Key: "of", Value: of}, {Key: "unconfirmed", Value: nodeList(unconfirmed)},
	}
	if len(forgotten) > 0 {
		result = append(result, codec.Dict{{Key: "forgotten", Value: nodeList(forgotten)}}...)
	}

	a := q.Return([]any{result}, nil)
	a.Incomplete = len(unconfirmed) > 0
	return a
}

func nodeList(names []string) []any {
	list := make([]any, len(names))
	for i, name := range names {
		list[i] = name
	}
	return list
}

func (s *Service) missingIssuerPrefixes(q *route.Query) []string {
	switch realm := s.config.Realms.Get(q.Realm); {
	case realm == nil:
		return nil
	case q.Kind == route.QueryRevokeToken:
		return realm.CurrentAuth().MissingTokenPrefixes(q.Name)
	case s.config.HasProgramUsers != nil && s.config.HasProgramUsers():
		return nil
	default:
		return realm.CurrentAuth().MissingUserPrefixes(q.Name)
	}
}
