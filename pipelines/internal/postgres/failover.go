package postgres

import (
	"context"
	"fmt"
	"strings"

	"nekoq/pipelines/api"
)

// minFailoverVersion is the first version whose standbys can synchronize logical slots.
const minFailoverVersion = 17

// failoverFacts is what decides whether the slot survives a failover, as one server sees it.
type failoverFacts struct {
	Version int
	Standby bool
	HasSlot bool

	// Of a primary:
	Awaited  string   // synchronized_standby_slots
	Absent   []string // the slots in that setting that no standby uses
	Physical []string // the slots that standbys use

	// Of a standby:
	Off       []string // the required settings that are off
	Upstream  string   // primary_slot_name
	Synced    bool     // whether the slot is a copy of the primary's
	Temporary bool     // whether that copy is not usable yet
}

const failoverFactsSQL = `
SELECT json_build_object('Version', current_setting('server_version_num')::int / 10000, 'Standby', pg_is_in_recovery(),
	'HasSlot', s.slot_name IS NOT NULL, 'Synced', to_jsonb(s)->'synced', 'Temporary', s.temporary, 'Awaited', awaited,
	'Absent', (SELECT json_agg(name) FROM regexp_split_to_table(lower(awaited), '[\s,"]+') name
		WHERE name <> '' AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = name AND active)),
	'Physical', (SELECT json_agg(slot_name) FROM pg_replication_slots WHERE slot_type = 'physical' AND active AND NOT temporary),
	'Off', (SELECT json_agg(name) FROM unnest('{sync_replication_slots,hot_standby_feedback}'::text[]) name
		WHERE current_setting(name, true) = 'off'),
	'Upstream', current_setting('primary_slot_name'))
FROM current_setting('synchronized_standby_slots', true) awaited LEFT JOIN pg_replication_slots s ON slot_name = $1`

func readFailoverFacts(ctx context.Context, slot *slot) (facts failoverFacts, err error) {
	err = slot.db.object(ctx, &facts, failoverFactsSQL, slot.name)
	return facts, err
}

// waiting returns why the server sends no changes, or "".
func (f failoverFacts) waiting() string {
	if len(f.Absent) == 0 {
		return ""
	}
	return "PostgreSQL holds changes back until a standby connects to each of these slots in synchronized_standby_slots: " +
		strings.Join(f.Absent, ", ")
}

// failoverProblems returns why a failover would need a reset. None of them keeps the source from starting.
func failoverProblems(ctx context.Context, slot *slot) (problems []api.Problem) {
	add := func(message, fix string) {
		problems = append(problems, api.Problem{Field: sourceURLField, Message: message, Fix: fix})
	}
	parts := urlHosts.FindStringSubmatch(strings.TrimSpace(slot.env.Task.Spec.Source.Postgres.URL.Value))
	hosts := strings.Split(parts[2], ",")

	primary, err := readFailoverFacts(ctx, slot)
	switch {
	case err != nil:
		add(err.Error(), fixConnection)
	case primary.Version < minFailoverVersion && len(hosts) > 1:
		add(fmt.Sprintf("the URL has several hosts, but PostgreSQL %d does not copy replication slots to standbys", primary.Version),
			fmt.Sprintf("Upgrade to %d or later, or have your failover manager copy slot %s.", minFailoverVersion, slot.name))
	case len(primary.Absent) > 0:
		add(primary.waiting(), "Start the standby, or remove its slot from the setting.")
	case primary.Version >= minFailoverVersion && primary.Awaited == "" && len(primary.Physical) > 0:
		add("synchronized_standby_slots is empty, so the pipeline can read changes that a failover loses",
			"ALTER SYSTEM SET synchronized_standby_slots = '"+strings.Join(primary.Physical, "', '")+"'; then SELECT pg_reload_conf();")
	}
	if primary.Version < minFailoverVersion || len(hosts) == 1 {
		return problems
	}

	for i, host := range hosts {
		facts, err := hostFacts(ctx, slot, parts[1]+host+parts[3])
		if err != nil {
			add(fmt.Sprintf("host %d of the URL cannot be checked: %v", i+1, err), fixConnection)
		} else if message, fix := facts.standbyProblem(primary, slot.name); message != "" {
			add(fmt.Sprintf("the standby that is host %d of the URL %s", i+1, message), fix)
		}
	}
	return problems
}

// hostFacts reads the facts of one host, whatever its role.
func hostFacts(ctx context.Context, slot *slot, url string) (failoverFacts, error) {
	if !strings.Contains(url, "?") {
		url += "?"
	}
	source := *slot.env.Task.Spec.Source.Postgres
	source.URL.Value = url + "&target_session_attrs=any"

	db := &session{env: slot.env}
	db.env.Task.Spec.Source.Postgres = &source
	defer db.close()
	return readFailoverFacts(ctx, newSlot(db))
}

// standbyProblem returns why a standby could not take a slot over, as the rest of a sentence.
func (f failoverFacts) standbyProblem(primary failoverFacts, slot string) (message, fix string) {
	switch {
	case !f.Standby:
	case len(f.Off) > 0:
		return "does not synchronize replication slots", "Turn on " + strings.Join(f.Off, " and ") + " there."
	case f.Upstream == "":
		return "has no primary_slot_name", "Give it a physical slot, and list that in the primary's synchronized_standby_slots."
	case f.HasSlot && !f.Synced:
		return "still has the slot from its time as the primary", "There: SELECT pg_drop_replication_slot('" + slot + "');"
	case primary.HasSlot && (!f.HasSlot || f.Temporary):
		return "has no usable copy of replication slot " + slot + " yet",
			"Check that its primary_conninfo has a dbname, and let the pipeline catch up."
	}
	return "", ""
}
