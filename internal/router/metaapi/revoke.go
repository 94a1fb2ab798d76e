package metaapi

import (
	"fmt"

	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/revocation"
	"kleeblatt/internal/store/revocation/replica"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// revokeUserOrToken revokes a user or token, and responds with how many nodes have confirmed the revocation and which have not.
func (s *Service) revokeUserOrToken(q *route.Query, respond func(route.Response)) {
	key, subject := revocation.Key{Realm: q.Realm, Kind: revocation.User, ID: q.Name}, "authid"
	if q.Kind == route.QueryRevokeToken {
		key.Kind, subject = revocation.Token, "jti"
	}
	if prefixes := s.missingIssuerPrefixes(q); prefixes != nil {
		respond(route.Response{Err: wamp.ErrInvalidArgument, Text: fmt.Sprintf("nothing was revoked because the %s does not "+
			"name its issuer: put the issuer's authid_prefix, one of %q, in front of it", subject, prefixes)})
		return
	}
	err := s.cluster.Revoke(key, func(r replica.Result) { respond(confirmationResponse(q, r)) })
	if err != nil {
		respond(route.Response{Err: wamp.ErrUnavailable, Text: "nothing was revoked because " + err.Error() +
			": retry when some have expired, and lower jwt.lifetime so that they expire sooner"})
	}
}

// recheckUser authorizes a user's grants again, and responds as revokeUserOrToken does.
func (s *Service) recheckUser(q *route.Query, respond func(route.Response)) {
	if prefixes := s.missingIssuerPrefixes(q); prefixes != nil {
		respond(route.Response{Err: wamp.ErrInvalidArgument, Text: fmt.Sprintf("nothing was rechecked because the authid does not "+
			"name its issuer: put the issuer's authid_prefix, one of %q, in front of it", prefixes)})
		return
	}
	s.cluster.RecheckUser(q.Realm, q.Name, func(r replica.Result) { respond(confirmationResponse(q, r)) })
}

func confirmationResponse(q *route.Query, r replica.Result) route.Response {
	unconfirmed := make([]any, len(r.Unconfirmed))
	for i, name := range r.Unconfirmed {
		unconfirmed[i] = name
	}
	a := q.Return([]any{codec.Dict{
		{Key: "confirmed", Value: r.Confirmed}, {Key: "of", Value: r.Confirmed + len(unconfirmed)}, {Key: "unconfirmed", Value: unconfirmed},
	}}, nil)
	a.Incomplete = len(unconfirmed) > 0
	return a
}

func (s *Service) missingIssuerPrefixes(q *route.Query) []string {
	switch realm := s.config.Realms.Get(q.Realm); {
	case realm == nil:
		return nil
	case q.Kind == route.QueryRevokeToken:
		return realm.CurrentAuth().MissingTokenPrefixes(q.Name)
	default:
		return realm.CurrentAuth().MissingUserPrefixes(q.Name)
	}
}
