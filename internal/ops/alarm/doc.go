// Package alarm detects the conditions that need an operator's attention, and describes them.
//
//	Facts ──▶ Tracker.Update ──▶ alarms that begin and end ──▶ log, /alarms, status page, metrics, kleeblatt status
//	  └─────▶ Summary     ──▶ the cluster's health in one or two sentences
//
// To add an alarm, add a rule to rules.go and describe the alarm in alarms.tmpl of
// internal/testing/reference, which takes the remedy from the rule. If the rule needs a new input,
// add a field to Facts and fill it in internal/ops/telemetry. An alarm's name never changes,
// because users' alerts depend on it.
//
// The package is a state machine: internal/ops/telemetry passes it the facts and the time at least
// once a second.
package alarm
