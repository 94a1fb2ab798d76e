package baseline

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"kleeblatt/internal/testing/ports"
)

// A node is ready before it becomes a voter, so /settled reports separately
// whether the cluster has all of its voters.
func TestStatus(t *testing.T) { overBoth(t, status) }

func status(t *testing.T, tables string) {
	at := ports.Address(t)
	l := newLab(t, Config{Tables: tables, Voters: 3, Status: at}, 1)
	ask := func(query string) (status int, s logStatus) {
		t.Helper()
		answer, err := http.Get("http://" + at + "/settled" + query)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		json.NewDecoder(answer.Body).Decode(&s)
		return answer.StatusCode, s
	}
	if status, s := ask("?nodes=1"); status != http.StatusOK || s.Leader != "n0" ||
		!slices.Equal(s.Voters, []string{"n0"}) {
		t.Errorf("alone: status %d, %+v", status, s)
	}
	if status, s := ask("?nodes=3"); status != http.StatusServiceUnavailable || s.Wanted != 3 {
		t.Errorf("one of three: status %d, %+v", status, s)
	}
	if status, _ := ask(""); status != http.StatusBadRequest {
		t.Errorf("missing node count: status %d", status)
	}
	l.conf.Status = ""
	l.add()
	l.add()
	l.voters(0, 3)
	if status, s := ask("?nodes=3"); status != http.StatusOK || len(s.Voters) != 3 || s.Sent == 0 {
		t.Errorf("three of three: status %d, %+v", status, s)
	}
	if status, s := ask("?nodes=5"); status != http.StatusOK || s.Wanted != 3 {
		t.Errorf("three voters in a cluster of five: status %d, %+v", status, s)
	}
}
