package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Operator performs the admin actions that change a node. Its methods may be called from any
// goroutine. The errors that they return are shown to the person who requested the action, and
// explain why nothing has changed.
type Operator interface {
	// Reload reads the configuration again.
	Reload() (Reloaded, error)
	// Drain starts a graceful shutdown, as SIGTERM does. It returns immediately.
	Drain()
	// ForgetNode notifies all nodes that a node will not come back.
	ForgetNode(node string) error
	// SearchSessions searches the sessions of the whole cluster. If some nodes could not be
	// searched, it returns the sessions of the other nodes and an error that names the missing
	// ones.
	SearchSessions(SessionQuery) ([]Session, error)
	// EndSession ends a session on any node. The client receives the reason, which may be empty.
	EndSession(session uint64, reason string) error
}

// maxListedSessions limits the number of sessions in a response.
const maxListedSessions = 200

// SessionQuery selects sessions.
type SessionQuery struct {
	// search terms, each of which must occur in one of the session's fields, ignoring case
	Words []string `json:"words"`
	Most  int      `json:"most"` // the maximum number of results

	Node  string `json:"node,omitempty"`  // the sessions' node; "" for all
	Realm string `json:"realm,omitempty"` // the sessions' realm; "" for all
}

// Session describes an open session for operators. Fields that come from clients may contain any
// text.
type Session struct {
	ID       uint64 `json:"session"`
	AuthID   string `json:"authid"`
	AuthRole string `json:"authrole"`
	Realm    string `json:"realm"`
	Node     string `json:"node"`
	Address  string `json:"address"` // the client's network address
	// the kind of connection, such as "websocket json tcp"; "on NAME" follows for a named listener
	Transport string    `json:"transport"`
	Since     time.Time `json:"since"` // when the session joined its realm
	Queue     int       `json:"queue"` // the number of queued bytes that the client has not read yet

	Agent string `json:"agent,omitempty"` // the name that the client has given its program in HELLO
	// the session has logged in with a password or ticket that is no longer its user's first one
	UsesOldSecret bool `json:"old_secret,omitempty"`
}

// SecretNote returns the word by which a search finds the sessions that use an old secret, or "".
func (s *Session) SecretNote() string {
	if s.UsesOldSecret {
		return "old-secret"
	}
	return ""
}

// Has reports whether s matches the query, that is, whether it has the node and realm, and each
// search term occurs in one of its fields.
func (q *SessionQuery) Has(s *Session) bool {
	if (q.Node != "" && s.Node != q.Node) || (q.Realm != "" && s.Realm != q.Realm) {
		return false
	}
	if len(q.Words) == 0 {
		return true
	}

	text := strings.ToLower(strings.Join([]string{
		strconv.FormatUint(s.ID, 10), s.AuthID, s.AuthRole, s.Realm, s.Node, s.Address, s.Transport,
		s.Agent, s.SecretNote(),
	}, "\n"))
	return !slices.ContainsFunc(q.Words, func(word string) bool {
		return !strings.Contains(text, strings.ToLower(word))
	})
}

// Cut sorts the sessions and returns at most q.Most of them. The sessions with the most unread
// bytes come first, and ties are sorted newest first.
func (q *SessionQuery) Cut(found []Session) []Session {
	// Pointers are sorted instead of values, because a Session is expensive to copy.
	order := make([]*Session, len(found))
	for i := range found {
		order[i] = &found[i]
	}
	slices.SortFunc(order, func(a, b *Session) int {
		return cmp.Or(cmp.Compare(b.Queue, a.Queue), b.Since.Compare(a.Since), cmp.Compare(a.ID, b.ID))
	})

	result := make([]Session, min(len(found), max(q.Most, 0), maxListedSessions+1))
	for i := range result {
		result[i] = *order[i]
	}
	return result
}

// Sessions is the response of /sessions.
type Sessions struct {
	Sessions          []Session `json:"sessions"`
	HasMore           bool      `json:"more"`              // more sessions match than are listed
	MissingNodesError string    `json:"missing,omitempty"` // the reason that the sessions of some nodes are missing
}

// addActionRoutes adds the routes that need a token: POST /reload, /drain, /forget?node=NAME and
// /end?session=ID&reason=TEXT, which respond with a sentence, and GET /sessions, /session and
// /topic.
func (h *handler) addActionRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /sessions", h.requireToken(h.serveSessionSearch))
	if h.clusterAdmin != nil {
		mux.HandleFunc("GET /session", h.requireToken(h.serveSessionDetail))
		mux.HandleFunc("GET /topic", h.requireToken(h.serveTopicDetail))
	}

	mux.HandleFunc("POST /reload", h.requireToken(h.serveReload))
	for path, do := range map[string]func(url.Values) (string, error){
		"/drain": h.drainNode, "/forget": h.forgetNode, "/end": h.endSession,
	} {
		mux.HandleFunc("POST "+path, h.requireToken(func(w http.ResponseWriter, r *http.Request) {
			h.runAction(w, r, do)
		}))
	}
}

// actionTimeout is how long an admin action may take. It is long because a reload derives keys from
// the password of every configured user.
const actionTimeout = time.Minute

// runAction runs an action and responds with its text, or with status 409 if it fails.
func (h *handler) runAction(w http.ResponseWriter, r *http.Request, do func(url.Values) (string, error)) {
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(actionTimeout))
	successText, err := do(r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, successText)
}

func (h *handler) drainNode(url.Values) (string, error) {
	h.operator.Drain()
	text := "The node is draining. It lets calls in flight finish, disconnects its clients gradually and then exits."
	return text, nil
}

func (h *handler) forgetNode(params url.Values) (string, error) {
	node := params.Get("node")
	if node == "" {
		return "", errors.New("specify the node to forget")
	}

	err := h.operator.ForgetNode(node)
	return "All reachable nodes have forgotten " + node + ". If it returns, it joins like any other node.", err
}

func (h *handler) endSession(params url.Values) (string, error) {
	session, err := parseSessionID(params.Get("session"))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("Session %d has ended.", session), h.operator.EndSession(session, params.Get("reason"))
}

func (h *handler) serveSessionSearch(w http.ResponseWriter, r *http.Request) {
	if h.refuseTokenAsUser(w, r.URL.Query().Get("q")) {
		return
	}

	found, err := h.operator.SearchSessions(SessionQuery{
		Words: strings.Fields(r.URL.Query().Get("q")),
		Most:  maxListedSessions + 1,
		Node:  r.URL.Query().Get("node"),
		Realm: r.URL.Query().Get("realm"),
	})

	response := Sessions{
		Sessions: emptyIfNil(found[:min(len(found), maxListedSessions)]),
		HasMore:  len(found) > maxListedSessions,
	}
	if err != nil {
		response.MissingNodesError = err.Error()
	}
	writeJSON(w, http.StatusOK, response)
}
