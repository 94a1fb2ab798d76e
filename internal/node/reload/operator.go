package reload

import (
	"cmp"
	"errors"
	"strings"

	"kleeblatt/internal/ops/admin"
)

// AppliedErrorPrefix is the beginning of the error message for a reload that applied the
// configuration, but could not fetch the keys of a token issuer.
const AppliedErrorPrefix = "the configuration was applied"

// reloadForOperator performs a reload that was requested through the admin API. It returns an error
// if the keys of a token issuer cannot be fetched, because the operator may be reloading in order
// to withdraw a leaked key.
func (r *Reloader) reloadForOperator() (admin.Reloaded, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	result, err := r.reload(r.readConfig)
	failures := r.cfg.Node.KeyFetchFailures()
	if err != nil || len(failures) == 0 {
		return result, err
	}

	changed := cmp.Or(strings.Join(result.Changed, ", "), "nothing")
	lines := []string{
		AppliedErrorPrefix + " (changed: " + changed + "), but the keys of a token issuer could not be fetched:",
	}
	lines = append(lines, failures...)
	lines = append(lines, "The node keeps trying. To withdraw a key, reload again when the issuer responds.")
	if len(result.NeedRestart) > 0 {
		lines = append(lines, "restart required for: "+strings.Join(result.NeedRestart, ", "))
	}
	for _, warning := range result.Warnings {
		lines = append(lines, "warning: "+warning)
	}
	return result, errors.New(strings.Join(lines, "\n"))
}
