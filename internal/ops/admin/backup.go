package admin

import (
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Backups gives operators access to the durable realms. Its methods are called from any goroutine.
type Backups interface {
	// Backup returns a consistent copy of the durable realms' records.
	Backup() ([]byte, error)
	// OtherHistoryHolders returns the other nodes among which the durable histories are spread, or
	// nil if this node holds all.
	OtherHistoryHolders() ([]string, error)
	// Restore merges a batch of records from a backup into the durable realms.
	Restore(body []byte) (RestoreResult, error)
}

// RestoreResult is the response of /restore.
type RestoreResult struct {
	Merged int `json:"merged"` // records of durable realms that the node has processed
	// the number of records that had already expired; Merged includes Expired, Outdated and
	// OverLimit
	Expired int `json:"expired,omitempty"`
	// records dropped because they had been replaced or cleared since the backup
	Outdated int `json:"outdated,omitempty"`
	// records dropped because they exceed a limit on retained events or histories
	OverLimit int `json:"over_limit,omitempty"`
	// records ignored because they are invalid, or this node does not store such records for their
	// realm
	Skipped      int    `json:"skipped"`
	SkippedRealm string `json:"skipped_realm,omitempty"` // the realm of the first skipped record
	// the nodes that have not confirmed the restored revocations
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// OtherHistoryHoldersHeader, in the response of /backup, lists the nodes that hold further
// histories.
const OtherHistoryHoldersHeader = "Kleeblatt-Other-History-Holders"

// MaxRestoreBytes limits the body of /restore, which the node merges in one loop iteration.
const MaxRestoreBytes = 1 << 20

// addBackupRoutes adds the HTTP routes that the commands "kleeblatt backup" and "kleeblatt restore"
// use. /backup is a POST, so that a read-only token cannot read payloads.
func (h *handler) addBackupRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST /backup", h.requireToken(h.serveBackup))
	mux.HandleFunc("POST /restore", h.requireToken(h.serveRestore))
}

func (h *handler) serveBackup(w http.ResponseWriter, r *http.Request) {
	controller := http.NewResponseController(w)
	controller.SetWriteDeadline(time.Now().Add(actionTimeout))

	body, err := h.backups.Backup()
	var holders []string
	if err == nil {
		holders, err = h.backups.OtherHistoryHolders()
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	auditEntryOf(r).addLogFields("bytes", len(body))
	if len(holders) > 0 {
		w.Header().Set(OtherHistoryHoldersHeader, strings.Join(holders, ", "))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))

	// The deadline is renewed for each chunk, so only a reader that stalls times out.
	for chunk := range slices.Chunk(body, 256<<10) {
		controller.SetWriteDeadline(time.Now().Add(actionTimeout))
		if _, err := w.Write(chunk); err != nil {
			auditEntryOf(r).err = "the backup was not sent completely: " + err.Error()
			return
		}
	}
}

func (h *handler) serveRestore(w http.ResponseWriter, r *http.Request) {
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(actionTimeout))

	var result RestoreResult
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxRestoreBytes))
	if err == nil {
		result, err = h.backups.Restore(body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	auditEntryOf(r).addLogFields("merged", result.Merged, "expired", result.Expired,
		"outdated", result.Outdated, "over_limit", result.OverLimit, "skipped", result.Skipped)
	if len(result.Unconfirmed) > 0 {
		auditEntryOf(r).addLogFields("unconfirmed", result.Unconfirmed)
	}
	writeJSON(w, http.StatusOK, result)
}
