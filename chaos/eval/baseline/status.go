package baseline

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// statusTime is the timeout for a status request and its response.
const statusTime = 2 * time.Second

// logStatus is the response body of /settled.
type logStatus struct {
	Leader string   `json:"leader"` // the leader's name, or "" if it is unknown
	Voters []string `json:"voters"`
	Wanted int      `json:"wanted"` // the expected number of voters for the requested cluster size
	Sent   uint64   `json:"sent"`   // bytes that this node has sent for Raft: entries, heartbeats, proposals and votes
}

// settled reports whether the cluster has a leader and all of its voters.
func (s *logStatus) settled() bool { return s.Leader != "" && len(s.Voters) >= s.Wanted }

func logStatusOf(l library, nodes, voters int) logStatus {
	s := logStatus{Leader: l.leader(), Voters: []string{}, Wanted: min(nodes, voters), Sent: l.sent()}
	for _, x := range l.servers() {
		if x.voter {
			s.Voters = append(s.Voters, x.name)
		}
	}
	return s
}

// serveStatus serves /settled until the log is closed. A node accepts clients
// before it becomes a voter, so experiments wait for this endpoint. A fault
// injected earlier would unfairly hit an incomplete cluster.
func serveStatus(l library, at string, voters int) error {
	ln, err := net.Listen("tcp", at)
	if err != nil {
		return fmt.Errorf("--status: %w", err)
	}
	var asked sync.RWMutex // read-held during library calls, so that shutdown waits for them
	closed := false
	mux := http.NewServeMux()
	mux.HandleFunc("GET /settled", func(w http.ResponseWriter, r *http.Request) {
		nodes, err := strconv.Atoi(r.URL.Query().Get("nodes"))
		if err != nil {
			http.Error(w, "missing or invalid node count: use /settled?nodes=N", http.StatusBadRequest)
			return
		}
		asked.RLock()
		defer asked.RUnlock()
		if closed {
			return
		}
		s := logStatusOf(l, nodes, voters)
		w.Header().Set("Content-Type", "application/json")
		if !s.settled() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		json.NewEncoder(w).Encode(s)
	})
	web := &http.Server{Handler: mux, ReadHeaderTimeout: statusTime, WriteTimeout: statusTime, IdleTimeout: statusTime}
	l.keep(func(context.Context) { web.Serve(ln) })
	l.keep(func(ctx context.Context) {
		<-ctx.Done()
		web.Close()
		asked.Lock()
		closed = true
		asked.Unlock()
	})
	return nil
}
