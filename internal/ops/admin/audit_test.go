package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/base/logsample"
)

type someBackups struct{}

func (someBackups) OtherHistoryHolders() ([]string, error) { return nil, nil }

func (someBackups) Backup() ([]byte, error) { return []byte("abc"), nil }
func (someBackups) Restore([]byte) (RestoreResult, error) {
	return RestoreResult{}, errors.New("damaged")
}

func TestAuditLog(t *testing.T) {
	const from, readOnly = " from=192.0.2.1:1234", "Authorization: Bearer " + readOnlyToken
	for _, c := range []struct{ method, path, header, want string }{
		{
			"POST", "/reload", right,
			`completed" request=/reload` + from + ` token=anna changed=roles,users need_restart=workers`,
		},
		{"POST", "/drain", right, `completed" request=/drain` + from + ` token=anna`},
		{"POST", "/backup", right, `completed" request=/backup` + from + ` token=anna bytes=3`},
		{"POST", "/restore", right, `failed" request=/restore` + from + ` token=anna err=damaged`},
		{"POST", "/forget", right, `failed" request=/forget` + from + ` token=anna err="specify the node to forget"`},
		{
			"POST", "/end?session=7&reason=a%0A%1B[2J", right,
			`completed" request="/end?reason=a%0A%1B%5B2J&session=7"` + from + ` token=anna`,
		},
		{
			"POST", "/drain", readOnly,
			`refused" request=/drain` + from +
				` token=prometheus err="the token prometheus is read-only: this action requires a token with full access"`,
		},
		{
			"POST", "/drain?token=hunter2", "Authorization: Bearer hunter2",
			`refused" request=/drain` + from + ` err=Unauthorized`,
		},
		{"POST", "/nothing", right, ""},
		{"GET", "/sessions", right, ""},
	} {
		for _, guarded := range []bool{false, true} {
			var log strings.Builder
			h := port(&asked{needRestart: []string{"workers"}}, func(c *Config) {
				c.RequireToken, c.Backups, c.Log = guarded, someBackups{}, slog.New(slog.NewTextHandler(&log, nil))
			})
			sendRequest(h, c.method, c.path, c.header)
			if _, got, _ := strings.Cut(strings.TrimSuffix(log.String(), "\n"), `msg="admin action `); got != c.want {
				t.Errorf("%s %s logs\n%s\nwant\n%s", c.method, c.path, got, c.want)
			}
		}
	}
}

func TestAuditLogSamplesOnlyRequestsWithoutToken(t *testing.T) {
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, nil))
	sampler := logsample.New(logger)
	h := port(&asked{}, func(c *Config) {
		c.Log = logger
		c.LogSampler = sampler
	})
	for range 30 {
		sendRequest(h, http.MethodPost, "/drain")
		sendRequest(h, http.MethodPost, "/drain", right)
	}
	sampler.Close()
	if got := log.String(); strings.Count(got, "token=anna") != 30 || strings.Count(got, "Unauthorized") != 1 ||
		!strings.Contains(got, "times=29") {
		t.Errorf("the log has:\n%s", got)
	}
}
