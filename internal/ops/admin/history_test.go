package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// historyCalls counts the calls that reach the node.
type historyCalls int

func (c *historyCalls) Get(_, _ string) (History, error) {
	*c++
	return History{}, nil
}

func (c *historyCalls) ListTopics(HistoryTopicQuery) (HistoryTopics, error) {
	return HistoryTopics{}, nil
}

func (c *historyCalls) Clear(_, _ string) (ClearedHistory, error) {
	*c++
	return ClearedHistory{}, nil
}

func TestHistoryRoutesNeedFullAccess(t *testing.T) {
	for _, path := range []string{"/history/get", "/history/clear"} {
		for token, status := range map[string]int{
			"":       http.StatusUnauthorized,
			"viewer": http.StatusForbidden,
			"full":   http.StatusOK,
		} {
			var calls historyCalls
			h := newHandler(&Config{Histories: &calls, LoadTokens: func() ([]Token, error) {
				return []Token{{Secret: []byte("full")}, {Secret: []byte("viewer"), ReadOnly: true}}, nil
			}})
			request := httptest.NewRequest(http.MethodPost, path+"?topic=a", nil)
			response := httptest.NewRecorder()
			request.Header.Set("Authorization", "Bearer "+token)
			h.newMux().ServeHTTP(response, request)
			if response.Code != status || (calls > 0) != (status == http.StatusOK) {
				t.Errorf("%s with the token %q: status %d and %d calls", path, token, response.Code, calls)
			}
		}
	}
}
