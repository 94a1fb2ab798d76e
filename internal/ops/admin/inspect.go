package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"kleeblatt/internal/auth"
)

// Cluster handles the admin requests that involve every node. Its methods are called from any
// goroutine.
type Cluster interface {
	// FindSession finds a session on any node.
	FindSession(id uint64) (FoundSession, error)
	// DescribeTopic returns a topic's number of presence members, its histories and its retained
	// event.
	DescribeTopic(TopicQuery) (TopicDetail, error)
	// ListURIs lists topics and procedures, whether or not they have traffic.
	ListURIs(URIQuery) (URIList, error)
	// DiagnoseDelivery explains whether a client receives the events of a topic, or can call a
	// procedure.
	DiagnoseDelivery(VerdictQuery) (Verdicts, error)
	// ReloadAll makes every node reload its own configuration. The by parameter identifies the
	// operator, for the audit log.
	ReloadAll(by Actor) (ClusterReload, error)
}

// FoundSession is the result of a search for one session.
type FoundSession struct {
	Detail  *SessionDetail // the session's details; nil if no node that responded has the session
	Missing []MissingPeer  // the nodes that were not searched; set only if Detail is nil
}

// VerdictQuery specifies what Cluster.DiagnoseDelivery diagnoses: a topic or procedure, for either
// all sessions of a user or one session.
type VerdictQuery struct {
	Realm   string `json:"realm"` // the realm to check; "" checks each session in its own realm
	Topic   string `json:"topic"` // the URI of the topic or procedure
	User    string `json:"user"`  // the authid whose sessions are checked; "" if Session is set
	Session uint64 `json:"session"`
}

func parseSessionID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%q is not a session ID", text)
	}
	return id, nil
}

func (h *handler) serveSessionDetail(w http.ResponseWriter, r *http.Request) {
	id, err := parseSessionID(r.URL.Query().Get("id"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	switch found, err := h.clusterAdmin.FindSession(id); {
	case err != nil:
		http.Error(w, err.Error(), http.StatusConflict)
	case found.Detail != nil:
		writeJSON(w, http.StatusOK, found.Detail)
	case len(found.Missing) == 0:
		http.Error(w, fmt.Sprintf("session %d does not exist", id), http.StatusNotFound)
	default:
		text := fmt.Sprintf("session %d was not found on the nodes that responded", id)
		for _, m := range found.Missing {
			text += "; " + m.Node + " was not searched, because " + m.Reason
		}
		http.Error(w, text, http.StatusNotFound)
	}
}

// serveExplain describes how a message would be routed. With the parameter user or session, it also
// reports whether that client would receive the message, and why.
func (h *handler) serveExplain(w http.ResponseWriter, r *http.Request) {
	params := r.URL.Query()
	q := VerdictQuery{Realm: params.Get("realm"), Topic: params.Get("uri"), User: params.Get("user")}
	if h.refuseTokenAsUser(w, q.User) {
		return
	}

	response, err := h.source.Explain(q.Realm, q.Topic)
	if session := params.Get("session"); h.clusterAdmin != nil && (q.User != "" || session != "") {
		// An error from Explain is discarded, because other nodes may serve a realm that this node
		// does not.
		response, err = h.addDiagnosesToJSON(response, q, session)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	w.Write(response)
}

// refuseTokenAsUser responds with an error if a client's token stands in place of a user's name,
// because the request would find no session. It reports whether it has responded.
func (h *handler) refuseTokenAsUser(w http.ResponseWriter, user string) bool {
	if h.hasValidSignature == nil || !auth.IsSignedToken(user, h.hasValidSignature) {
		return false
	}

	http.Error(w, auth.TokenAsUserText, http.StatusBadRequest)
	return true
}

// addDiagnosesToJSON diagnoses the sessions that q or the session parameter selects, and returns
// the diagnoses as a JSON object. That object also gets the fields of the routing parameter, which
// is the JSON object from Source.Explain, or nil.
func (h *handler) addDiagnosesToJSON(routing []byte, q VerdictQuery, session string) (response []byte, err error) {
	switch {
	case session != "" && q.User != "":
		err = errors.New("specify either user or session")
	case session != "":
		q.Session, err = parseSessionID(session)
	}
	if err != nil {
		return nil, err
	}

	verdicts, err := h.clusterAdmin.DiagnoseDelivery(q)
	if err != nil {
		return nil, err
	}

	response, err = json.Marshal(verdicts)
	if err != nil || len(routing) <= len("{}") {
		return response, err
	}

	response[len(response)-1] = ','
	return append(response, routing[1:]...), nil
}
