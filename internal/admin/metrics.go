package admin

import (
	"encoding/hex"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"
)

// kind is a metric's type as Prometheus names it.
type kind string

const (
	counter kind = "counter"
	gauge   kind = "gauge"
)

// metric is one row of the table.
type metric struct {
	name  string
	kind  kind
	label string // "" for none
	help  string
	read  func(c *Counters, emit func(label string, value float64))
}

// metrics is the table of everything that /metrics says but distributions, in its order. Names are for ever:
// dashboards hang on them.
var metrics = []metric{
	{"kleeblatt_build_info", gauge, "version", "Always 1. The label has the version of the running program.",
		func(c *Counters, emit func(string, float64)) { emit(c.Version, 1) }},
	{"kleeblatt_start_time_seconds", gauge, "", "Unix time at which the process started.",
		moment(func(c *Counters) time.Time { return c.Start })},
	{"kleeblatt_ready", gauge, "", "1 while the node takes clients, as /readyz says.",
		one(func(c *Counters) float64 { return truth(c.Ready) })},

	{"kleeblatt_alarm", gauge, "name", "Alarms of that name that hold now. /alarms says what about and what to do.",
		counts(func(c *Counters) []Count { return c.AlarmsOpen })},

	{"kleeblatt_certificate_expiry_timestamp_seconds", gauge, "use",
		"Unix time at which a certificate of this node ends. The label is its key in the configuration.",
		counts(func(c *Counters) []Count { return c.Certificates })},
	{"kleeblatt_config_last_reload_successful", gauge, "",
		"0 after a reload that failed, so that the configuration before it is still in force.",
		one(func(c *Counters) float64 { return truth(c.ReloadOK) })},
	{"kleeblatt_config_last_reload_success_timestamp_seconds", gauge, "",
		"Unix time at which the node took over the configuration that is in force.",
		moment(func(c *Counters) time.Time { return c.ReloadedAt })},

	{"kleeblatt_sessions", gauge, "", "Sessions on this node.", number(func(c *Counters) int { return c.Sessions })},
	{"kleeblatt_directory_sessions", gauge, "",
		"Sessions of the whole cluster, as far as this node knows them.",
		number(func(c *Counters) int { return c.DirectorySessions })},
	{"kleeblatt_subscriptions", gauge, "", "Different subscriptions that have a subscriber on this node.",
		number(func(c *Counters) int { return c.Subscriptions })},
	{"kleeblatt_registrations", gauge, "", "Registrations of sessions on this node.",
		number(func(c *Counters) int { return c.Registrations })},
	{"kleeblatt_calls_pending", gauge, "", "Unanswered calls of sessions on this node.",
		number(func(c *Counters) int { return c.CallsPending })},
	{"kleeblatt_invocations_pending", gauge, "", "Unanswered invocations of sessions on this node.",
		number(func(c *Counters) int { return c.InvocationsPending })},
	{"kleeblatt_slow_sessions", gauge, "", "Sessions that at this moment do not read fast enough.",
		number(func(c *Counters) int { return c.SlowSessions })},

	{"kleeblatt_messages_in_total", counter, "type", "Messages that clients sent to this node.",
		counts(func(c *Counters) []Count { return c.MessagesIn })},
	{"kleeblatt_messages_out_total", counter, "", "Messages that this node sent to clients.",
		count(func(c *Counters) uint64 { return c.MessagesOut })},
	{"kleeblatt_published_total", counter, "", "Events that sessions on this node published.",
		count(func(c *Counters) uint64 { return c.Published })},
	{"kleeblatt_events_total", counter, "", "Events that this node sent to its subscribers.",
		count(func(c *Counters) uint64 { return c.Events })},
	{"kleeblatt_calls_total", counter, "", "Calls that sessions on this node made.",
		count(func(c *Counters) uint64 { return c.Calls })},
	{"kleeblatt_calls_rerouted_total", counter, "",
		"Calls that callees on this node refused because they are unavailable.",
		count(func(c *Counters) uint64 { return c.Rerouted })},
	{"kleeblatt_calls_failed_total", counter, "reason", "Calls that the router ended with an error.",
		counts(func(c *Counters) []Count { return c.CallsFailed })},
	{"kleeblatt_protocol_violations_total", counter, "",
		"Sessions that the router ended because they broke the protocol.",
		count(func(c *Counters) uint64 { return c.Violations })},
	{"kleeblatt_authentication_denied_total", counter, "",
		"Clients that could not join because their credentials or their method were wrong.",
		count(func(c *Counters) uint64 { return c.Denied })},
	{"kleeblatt_inquiries_total", counter, "",
		"Questions that the router asked authenticators and authorizers.",
		count(func(c *Counters) uint64 { return c.Inquiries })},
	{"kleeblatt_inquiries_unanswered_total", counter, "",
		"Questions to authenticators and authorizers that got no answer in time, or none that makes sense.",
		count(func(c *Counters) uint64 { return c.Unanswered })},
	{"kleeblatt_sessions_refused_total", counter, "",
		"Clients that could not join because their realm or role has reached its limit of sessions.",
		count(func(c *Counters) uint64 { return c.Crowded })},
	{"kleeblatt_not_authorized_total", counter, "action",
		"Requests of clients that the rules of their role deny.",
		counts(func(c *Counters) []Count { return c.NotAuthorized })},
	{"kleeblatt_testaments_total", counter, "",
		"Events that the router published because the session that left them behind has ended.",
		count(func(c *Counters) uint64 { return c.Testaments })},

	{"kleeblatt_plugin_calls_total", counter, "plugin", "Messages that a plugin was asked about.",
		plugin(func(p *PluginCounters) float64 { return float64(p.Calls) })},
	{"kleeblatt_plugin_seconds_total", counter, "plugin", "Time that a plugin took to judge them.",
		plugin(func(p *PluginCounters) float64 { return p.Time.Seconds() })},
	{"kleeblatt_plugin_refusals_total", counter, "plugin",
		"Messages that a plugin refused, or would have refused with report_only.",
		plugin(func(p *PluginCounters) float64 { return float64(p.Refused) })},
	{"kleeblatt_plugin_drops_total", counter, "plugin", "Messages that a plugin dropped, or would have dropped.",
		plugin(func(p *PluginCounters) float64 { return float64(p.Dropped) })},
	{"kleeblatt_plugin_changes_total", counter, "plugin", "Messages that a plugin gave another payload, or would have given one.",
		plugin(func(p *PluginCounters) float64 { return float64(p.Replaced) })},
	{"kleeblatt_plugin_failures_total", counter, "plugin", "Messages that a plugin failed to judge.",
		plugin(func(p *PluginCounters) float64 { return float64(p.Failed) })},
	{"kleeblatt_plugin_counted_total", counter, "counter",
		"What plugins count themselves since they were loaded. The label is PLUGIN.NAME.",
		func(c *Counters, emit func(string, float64)) {
			for i := range c.Plugins {
				for _, n := range c.Plugins[i].Own {
					emit(c.Plugins[i].Name+"."+n.Label, float64(n.Value))
				}
			}
		}},

	{"kleeblatt_realm_sessions", gauge, "realm", "Sessions on this node by realm. " + furtherRealms,
		counts(func(c *Counters) []Count { return c.RealmSessions })},
	{"kleeblatt_realm_events_total", counter, "realm",
		"Events that this node sent to its subscribers by realm. " + furtherRealms,
		counts(func(c *Counters) []Count { return c.RealmEvents })},
	{"kleeblatt_realm_calls_total", counter, "realm",
		"Calls that sessions on this node made by realm. " + furtherRealms,
		counts(func(c *Counters) []Count { return c.RealmCalls })},

	{"kleeblatt_limit_reached_total", counter, "limit", "Times that a limit refused, delayed or dropped something.",
		counts(func(c *Counters) []Count { return c.LimitsReached })},
	{"kleeblatt_budget_used_bytes", gauge, "limit", "Estimated memory of the tables and of the retained events.",
		counts(func(c *Counters) []Count { return c.BudgetUsed })},
	{"kleeblatt_budget_limit_bytes", gauge, "limit", "The budgets for that memory: the smallest among the cluster's members.",
		counts(func(c *Counters) []Count { return c.BudgetLimit })},

	{"kleeblatt_retained_events", gauge, "", "Retained events of all realms.", number(func(c *Counters) int { return c.Retained })},
	{"kleeblatt_retained_bytes", gauge, "", "Approximate size of all retained events, in bytes.",
		number(func(c *Counters) int { return c.RetainedBytes })},
	{"kleeblatt_retained_adopted_total", counter, "",
		"Retained events that this node took over from nodes that are gone.",
		count(func(c *Counters) uint64 { return c.RetainedAdopted })},

	{"kleeblatt_kept_topics", gauge, "", "Subscriptions whose events this node buffers for subscribers that resume.",
		number(func(c *Counters) int { return c.KeptTopics })},
	{"kleeblatt_kept_bytes", gauge, "", "Approximate size of the replay buffers, including copies for other nodes, in bytes.",
		number(func(c *Counters) int { return c.KeptBytes })},
	{"kleeblatt_resumed_total", counter, "", "Subscriptions that clients resumed on this node.",
		count(func(c *Counters) uint64 { return c.Resumed })},
	{"kleeblatt_resumed_events_total", counter, "", "Events delivered from replay buffers.",
		count(func(c *Counters) uint64 { return c.ResumedEvents })},
	{"kleeblatt_resumed_incomplete_total", counter, "reason",
		"Resumed subscriptions that may lack events, because they were no longer kept or a node was unreachable.",
		counts(func(c *Counters) []Count { return c.ResumedIncomplete })},
	{"kleeblatt_gaps_total", counter, "reason", "Gap notices sent to subscribers of kept topics.",
		counts(func(c *Counters) []Count { return c.Gaps })},
	{"kleeblatt_repeats_skipped_total", counter, "",
		"Publications with x_once that a worker did not deliver to ordinary subscribers, because it had seen the same or a later one.",
		count(func(c *Counters) uint64 { return c.RepeatsSkipped })},

	{"kleeblatt_dropped_total", counter, "reason",
		"Messages that this node dropped, so that a client or a node did not get them.",
		counts(func(c *Counters) []Count { return c.Dropped })},
	{"kleeblatt_slow_consumers_closed_total", counter, "",
		"Sessions that this node closed because their queue was full.",
		count(func(c *Counters) uint64 { return c.SlowClosed })},
	{"kleeblatt_rate_pauses_total", counter, "",
		"Times that this node stopped reading from a session because it exceeded its rate.",
		count(func(c *Counters) uint64 { return c.Throttled })},
	{"kleeblatt_rate_closed_total", counter, "",
		"Sessions that this node closed because they exceeded their rate without a break.",
		count(func(c *Counters) uint64 { return c.RateClosed })},
	{"kleeblatt_publisher_pauses_total", counter, "",
		"Times that this node stopped reading from a publisher because a receiver was behind.",
		count(func(c *Counters) uint64 { return c.Pauses })},
	{"kleeblatt_stuck_nodes_total", counter, "",
		"Times that the full link to another node did not move, so that publishers stopped waiting for it.",
		count(func(c *Counters) uint64 { return c.StuckNodes })},
	{"kleeblatt_queue_bytes", gauge, "queue",
		"Bytes that wait for slow sockets, for other workers, or for acknowledgement by other nodes.",
		counts(func(c *Counters) []Count { return c.QueueBytes })},

	{"kleeblatt_connections", gauge, "", "Open connections, those to other nodes included.",
		number(func(c *Counters) int { return c.Connections })},
	{"kleeblatt_connections_accepted_total", counter, "", "Connections accepted.", count(func(c *Counters) uint64 { return c.Accepted })},
	{"kleeblatt_connections_refused_total", counter, "reason",
		"Connections that this node closed before they had a session.",
		counts(func(c *Counters) []Count { return c.Refused })},
	{"kleeblatt_read_bytes_total", counter, "", "Bytes read from sockets.", count(func(c *Counters) uint64 { return c.BytesIn })},
	{"kleeblatt_written_bytes_total", counter, "", "Bytes written to sockets.", count(func(c *Counters) uint64 { return c.BytesOut })},
	{"kleeblatt_writes_total", counter, "", "System calls that wrote to sockets. Messages out divided by " +
		"writes shows how well messages are bundled.",
		count(func(c *Counters) uint64 { return c.Writes })},

	{"kleeblatt_posts_total", counter, "", "Frames that one worker of this node handed to another.",
		count(func(c *Counters) uint64 { return c.Posts })},
	{"kleeblatt_loop_lateness_seconds", gauge, "loop",
		"How late the turns of a loop were: the worst of the last seconds.",
		func(c *Counters, emit func(string, float64)) {
			for i, d := range c.Lateness {
				emit(strconv.Itoa(i), d.Seconds())
			}
		}},

	{"kleeblatt_link_up", gauge, "node", "1 while there is a path to the node.",
		link(func(l *LinkCounters) float64 { return truth(l.Up) })},
	{"kleeblatt_link_rtt_seconds", gauge, "node", "Smoothed round-trip time to the node.",
		link(func(l *LinkCounters) float64 { return l.RTT.Seconds() })},
	{"kleeblatt_relay_out_total", counter, "node", "Frames with clients' messages sent to the node.",
		link(func(l *LinkCounters) float64 { return float64(l.FramesOut) })},
	{"kleeblatt_relay_in_total", counter, "node", "Frames with clients' messages received from the node.",
		link(func(l *LinkCounters) float64 { return float64(l.FramesIn) })},
	{"kleeblatt_link_control_out_total", counter, "node", "Frames of the tables' protocol sent to the node.",
		link(func(l *LinkCounters) float64 { return float64(l.ControlOut) })},
	{"kleeblatt_link_control_in_total", counter, "node",
		"Frames of the tables' protocol received from the node.",
		link(func(l *LinkCounters) float64 { return float64(l.ControlIn) })},
	{"kleeblatt_link_written_bytes_total", counter, "node", "Bytes sent to the node.",
		link(func(l *LinkCounters) float64 { return float64(l.BytesOut) })},
	{"kleeblatt_link_read_bytes_total", counter, "node", "Bytes received from the node.",
		link(func(l *LinkCounters) float64 { return float64(l.BytesIn) })},
	{"kleeblatt_link_ups_total", counter, "node", "Times that a path to the node came up.",
		link(func(l *LinkCounters) float64 { return float64(l.Ups) })},
	{"kleeblatt_link_resumes_total", counter, "node",
		"Times that a path to the node came up and went on without a gap or a duplicate.",
		link(func(l *LinkCounters) float64 { return float64(l.Resumed) })},
	{"kleeblatt_link_suspects_total", counter, "node", "Times that the node was silent for too long.",
		link(func(l *LinkCounters) float64 { return float64(l.SuspectedTimes) })},
	{"kleeblatt_link_lossy_resets_total", counter, "node",
		"Times that this node gave up frames for the other one.",
		link(func(l *LinkCounters) float64 { return float64(l.Resets) })},
	{"kleeblatt_link_lost_total", counter, "node", "Frames for the node that were given up.",
		link(func(l *LinkCounters) float64 { return float64(l.Lost) })},
	{"kleeblatt_link_dropped_total", counter, "node",
		"Events for the node that were dropped because its window was full.",
		link(func(l *LinkCounters) float64 { return float64(l.Dropped) })},
	{"kleeblatt_link_held_total", counter, "node", "Frames from the node that had to wait for its tables.",
		link(func(l *LinkCounters) float64 { return float64(l.Held) })},
	{"kleeblatt_link_held_too_long_total", counter, "node",
		"Frames from the node that waited too long for its tables, and were delivered without them.",
		link(func(l *LinkCounters) float64 { return float64(l.HeldTooLong) })},
	{"kleeblatt_link_cancelled_calls_total", counter, "node",
		"Calls for the node that were withdrawn because they had already failed.",
		link(func(l *LinkCounters) float64 { return float64(l.Cancelled) })},
	{"kleeblatt_link_faults_total", counter, "node",
		"Connections that were closed because the node sent something wrong over them.",
		link(func(l *LinkCounters) float64 { return float64(l.Faults) })},
	{"kleeblatt_link_window_bytes", gauge, "node", "Bytes that the node has not acknowledged yet.",
		link(func(l *LinkCounters) float64 { return float64(l.WindowBytes) })},
	{"kleeblatt_link_inflight_bytes", gauge, "node",
		"Bytes that were written to the node's connection and are not acknowledged yet.",
		link(func(l *LinkCounters) float64 { return float64(l.InFlightBytes) })},
	{"kleeblatt_link_relayed", gauge, "node", "1 while the path to the node leads over a neighbour.",
		link(func(l *LinkCounters) float64 { return truth(l.Up && l.Relayed) })},
	{"kleeblatt_link_detours_total", counter, "node", "Paths over a neighbour to the node that came up.",
		link(func(l *LinkCounters) float64 { return float64(l.RelayPaths) })},
	{"kleeblatt_link_unheard_total", counter, "node",
		"Times that the node did not hear this one, although this one heard it.",
		link(func(l *LinkCounters) float64 { return float64(l.Unheard) })},
	{"kleeblatt_link_stopped_total", counter, "node", "Connections to the node that were given up unread " +
		"because this process had been stopped for too long.",
		link(func(l *LinkCounters) float64 { return float64(l.Stopped) })},
	{"kleeblatt_link_carried_out_total", counter, "node",
		"Frames on paths over a neighbour that were sent to the node, both this node's and others'.",
		link(func(l *LinkCounters) float64 { return float64(l.CarriedOut) })},
	{"kleeblatt_link_carried_in_total", counter, "node",
		"Frames on paths over a neighbour that were received from the node.",
		link(func(l *LinkCounters) float64 { return float64(l.CarriedIn) })},
	{"kleeblatt_link_carried_out_bytes_total", counter, "node", "Bytes on paths over a neighbour that were sent to the node.", link(func(l *LinkCounters) float64 { return float64(l.CarriedBytesOut) })},
	{"kleeblatt_link_carried_in_bytes_total", counter, "node", "Bytes on paths over a neighbour that were received from the node.", link(func(l *LinkCounters) float64 { return float64(l.CarriedBytesIn) })},
	{"kleeblatt_lost_total", counter, "kind", "Frames for other nodes that were given up, because there " +
		"was no path for too long or one of the two nodes restarted.",
		counts(func(c *Counters) []Count { return c.Lost })},
	{"kleeblatt_carried_total", counter, "", "Frames that this node passed on between two other nodes.",
		count(func(c *Counters) uint64 { return c.Carried })},
	{"kleeblatt_carried_bytes_total", counter, "", "Bytes that this node passed on between two other nodes.", count(func(c *Counters) uint64 { return c.CarriedBytes })},
	{"kleeblatt_carry_refused_total", counter, "reason",
		"Frames of other nodes that this one did not pass on. The nodes at the ends send them again.",
		counts(func(c *Counters) []Count { return c.CarryRefused })},
	{"kleeblatt_link_refused_total", counter, "",
		"Links that one end refused, because of the key, certificate, name or version.",
		count(func(c *Counters) uint64 { return c.LinkRefused })},

	{"kleeblatt_nodes", gauge, "state", "Other nodes, by state.",
		counts(func(c *Counters) []Count { return c.Nodes })},
	{"kleeblatt_part_version", gauge, "owner", "Version of the node's table that this node has.",
		part(func(p *Part) float64 { return float64(p.Version) })},
	{"kleeblatt_part_entries", gauge, "owner", "Entries in the node's table.",
		part(func(p *Part) float64 { return float64(p.Entries) })},
	{"kleeblatt_gossip_deltas_out_total", counter, "", "Deltas sent.", count(func(c *Counters) uint64 { return c.Gossip.DeltasOut })},
	{"kleeblatt_gossip_deltas_in_total", counter, "", "Deltas received.", count(func(c *Counters) uint64 { return c.Gossip.DeltasIn })},
	{"kleeblatt_gossip_snapshots_out_total", counter, "", "Whole tables sent to other nodes.",
		count(func(c *Counters) uint64 { return c.Gossip.SnapshotsOut })},
	{"kleeblatt_gossip_snapshots_in_total", counter, "", "Whole tables received from other nodes.",
		count(func(c *Counters) uint64 { return c.Gossip.SnapshotsIn })},
	{"kleeblatt_gossip_asks_total", counter, "", "Requests for changes that were missing.",
		count(func(c *Counters) uint64 { return c.Gossip.Asks })},
	{"kleeblatt_gossip_alarms_total", counter, "",
		"Contradictions between tables. If this is not 0, there is a defect.",
		count(func(c *Counters) uint64 { return c.Gossip.Alarms })},
	{"kleeblatt_gossip_rebirths_total", counter, "", "Times that this node went on under a higher epoch.",
		count(func(c *Counters) uint64 { return c.Gossip.Rebirths })},
	{"kleeblatt_registration_claims_total", counter, "result", "First registrations of a procedure, by " +
		"outcome: confirmed; refused by an earlier claim or an owner; timed_out (confirmed without an " +
		"answer of every node); withdrawn because the session left; objected, for claims of other nodes " +
		"that this one refused.",
		counts(func(c *Counters) []Count { return c.Claims })},
	{"kleeblatt_registration_conflicts_total", counter, "result", "Registrations here that met an earlier " +
		"one after a partition: revoked, standby, or avoided because it was over in time.",
		counts(func(c *Counters) []Count { return c.RegConflicts })},
	{"kleeblatt_registrations_in_reserve", gauge, "",
		"Registrations here that are in reserve while an earlier one exists.",
		number(func(c *Counters) int { return c.RegReserves })},
	{"kleeblatt_clocks_ahead_total", counter, "",
		"Times that the clock of another node was more than a minute ahead.",
		count(func(c *Counters) uint64 { return c.ClocksAhead })},
	{"kleeblatt_swim_probes_answered_total", counter, "", "Membership probes that were answered.",
		count(func(c *Counters) uint64 { return c.ProbesOK })},
	{"kleeblatt_name_conflicts_total", counter, "",
		"Other processes with this node's name that this node met.",
		count(func(c *Counters) uint64 { return c.Conflicts })},

	// The names and meanings of these are those of Prometheus' client library for Go, which dashboards know.
	{"process_start_time_seconds", gauge, "", "Unix time at which the process started.",
		moment(func(c *Counters) time.Time { return c.Start })},
	{"process_cpu_seconds_total", counter, "", "Processor time of the process, in user and system mode.",
		process(func(p *Process) float64 { return p.CPU.Seconds() })},
	{"process_resident_memory_bytes", gauge, "", "Resident memory size.",
		process(func(p *Process) float64 { return float64(p.ResidentBytes) })},
	{"process_virtual_memory_bytes", gauge, "", "Virtual memory size.",
		process(func(p *Process) float64 { return float64(p.VirtualBytes) })},
	{"process_open_fds", gauge, "", "Open file descriptors.",
		process(func(p *Process) float64 { return float64(p.Files) })},
	{"process_max_fds", gauge, "", "Limit of open file descriptors.",
		process(func(p *Process) float64 { return float64(p.FilesMax) })},
	{"go_info", gauge, "version", "Always 1. The label has the version of Go that built the program.",
		func(c *Counters, emit func(string, float64)) { emit(c.Process.GoVersion, 1) }},
	{"go_goroutines", gauge, "", "Goroutines that exist.",
		process(func(p *Process) float64 { return float64(p.Goroutines) })},
	{"go_threads", gauge, "", "Threads of the operating system.",
		process(func(p *Process) float64 { return float64(p.Threads) })},
	{"go_sched_gomaxprocs_threads", gauge, "", "Processors that Go uses at the same time.",
		process(func(p *Process) float64 { return float64(p.Processors) })},
	{"go_memstats_alloc_bytes", gauge, "", "Bytes in objects on the heap, in use or not collected yet.",
		process(func(p *Process) float64 { return float64(p.HeapBytes) })},
	{"go_gc_gomemlimit_bytes", gauge, "", "Memory that Go tries to stay within (GOMEMLIMIT). " +
		"Without a limit it is the largest number there is.",
		process(func(p *Process) float64 { return float64(p.MemoryLimit) })},
}

// furtherRealms ends the help of the metrics by realm.
const furtherRealms = "Beyond the first 100 realms, one label stands for all others."

type reader = func(c *Counters, emit func(string, float64))

func one(f func(*Counters) float64) reader {
	return func(c *Counters, emit func(string, float64)) { emit("", f(c)) }
}

// moment is a time as Prometheus wants it; one that never was is left out.
func moment(f func(*Counters) time.Time) reader {
	return func(c *Counters, emit func(string, float64)) {
		if t := f(c); !t.IsZero() {
			emit("", float64(t.UnixMilli())/1000)
		}
	}
}

// process leaves out what the system does not tell.
func process(f func(*Process) float64) reader {
	return func(c *Counters, emit func(string, float64)) {
		if v := f(&c.Process); v > 0 {
			emit("", v)
		}
	}
}

func number(f func(*Counters) int) reader {
	return one(func(c *Counters) float64 { return float64(f(c)) })
}

func count(f func(*Counters) uint64) reader {
	return one(func(c *Counters) float64 { return float64(f(c)) })
}

func counts(f func(*Counters) []Count) reader {
	return func(c *Counters, emit func(string, float64)) {
		for _, n := range f(c) {
			emit(n.Label, float64(n.Value))
		}
	}
}

func link(f func(*LinkCounters) float64) reader {
	return func(c *Counters, emit func(string, float64)) {
		for i := range c.Links {
			emit(c.Links[i].Node, f(&c.Links[i]))
		}
	}
}

func plugin(f func(*PluginCounters) float64) reader {
	return func(c *Counters, emit func(string, float64)) {
		for i := range c.Plugins {
			emit(c.Plugins[i].Name, f(&c.Plugins[i]))
		}
	}
}

func part(f func(*Part) float64) reader {
	return func(c *Counters, emit func(string, float64)) {
		for i := range c.Parts {
			emit(c.Parts[i].Owner, f(&c.Parts[i]))
		}
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// appendMetrics writes the Prometheus text format, version 0.0.4. A metric without values has its head all
// the same, so that what exists can be seen on a node on which nothing has happened.
func appendMetrics(dst []byte, c *Counters) []byte {
	for i := range metrics {
		m := &metrics[i]
		dst = appendHead(dst, m.name, m.kind, m.help)
		m.read(c, func(label string, value float64) { dst = appendSample(dst, m.name, m.label, label, value) })
	}
	for i := range histograms {
		h := &histograms[i]
		dst = appendHead(dst, h.name, "histogram", h.help)
		dst = appendHistogram(dst, h.name, h.read(c))
	}
	return dst
}

func appendHead(dst []byte, name string, is kind, help string) []byte {
	return append(dst, "# HELP "+name+" "+help+"\n# TYPE "+name+" "+string(is)+"\n"...)
}

// appendSample writes one value. key is the name of its label, "" for none.
func appendSample(dst []byte, name, key, label string, value float64) []byte {
	dst = append(dst, name...)
	if key != "" {
		dst = append(dst, "{"+key+`="`...)
		dst = appendLabel(dst, label)
		dst = append(dst, `"}`...)
	}
	dst = append(dst, ' ')
	dst = appendValue(dst, value)
	return append(dst, '\n')
}

// appendLabel escapes a label value. Clients choose the names of templated realms, and the format has no escape for
// control characters, so each byte of an unprintable character becomes # and two hex digits. A URI cannot contain #, so
// different realms keep different labels.
func appendLabel(dst []byte, s string) []byte {
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == '\\' || r == '"':
			dst = append(dst, '\\', s[0])
		case r == '\n':
			dst = append(dst, '\\', 'n')
		case unicode.IsGraphic(r) && (r != utf8.RuneError || n > 1):
			dst = append(dst, s[:n]...)
		default:
			for i := range n {
				dst = hex.AppendEncode(append(dst, '#'), []byte{s[i]})
			}
		}
		s = s[n:]
	}
	return dst
}

// appendValue writes whole numbers as such, for people's eyes.
func appendValue(dst []byte, v float64) []byte {
	const exact = 1 << 53
	if v >= 0 && v < exact && v == float64(uint64(v)) {
		return strconv.AppendUint(dst, uint64(v), 10)
	}
	return strconv.AppendFloat(dst, v, 'g', -1, 64)
}
