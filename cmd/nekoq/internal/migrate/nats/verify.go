package nats

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

func (s *source) Verify(ctx context.Context, run *migrate.Run) error {
	t, err := openTarget(ctx, run)
	if err != nil {
		return err
	}

	// The copies are read first, so that expiry never puts them ahead of the source.
	copies, err := migrate.Fetch(ctx, run, func() (map[string]*stream, error) { return t.read.streams(ctx) })
	if err != nil {
		return err
	}
	moves, err := s.plan(ctx, t)
	if err != nil {
		return err
	}

	for _, m := range moves {
		if err := s.verifyStream(ctx, t, m, copies[m.Config.Name]); err != nil {
			return err
		}
		delete(copies, m.Config.Name)
	}
	for _, name := range sortedKeys(copies) {
		if isStaged(&copies[name].Config) {
			run.Report.Differ("stream", name, "only in NekoQ")
		}
	}

	if run.Mode != migrate.CutOver {
		return nil
	}
	return s.checkStillFrozen(ctx, t, moves)
}

// verifyEarly compares the messages of unchanged streams before the freeze, so that they do not add to the pause.
func (s *source) verifyEarly(ctx context.Context, t *target, moves []move) error {
	for _, m := range moves {
		if !m.isCopied() {
			continue
		}
		copied, err := t.stream(ctx, m.Config.Name)
		if err == nil && copied != nil {
			_, err = s.compareMessages(ctx, t, m, copied)
		}
		if migrate.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// verifyIdleConsumers finds, before the freeze, the consumers that a copy does not reproduce. It can compare
// only those that have stood still since before the copy was made.
func (s *source) verifyIdleConsumers(ctx context.Context, t *target, before []move, copies []*stream) error {
	states := map[string]string{}
	for _, m := range before {
		for _, c := range m.consumers {
			states[consumerName(c)] = string(consumerState(c))
		}
	}
	moves, err := s.plan(ctx, t)
	if err != nil {
		return err
	}

	trial := &migrate.Run{Mode: t.run.Mode, Report: migrate.NewReport()}
	for _, m := range moves {
		i := slices.IndexFunc(copies, func(c *stream) bool { return c.Config.Name == m.Config.Name })
		for _, name := range sortedKeys(m.consumers) {
			if c := m.consumers[name]; i >= 0 && states[consumerName(c)] == string(consumerState(c)) {
				s.verifyConsumer(trial, m, copies[i], name)
			}
		}
	}

	for _, f := range trial.Report.Differences {
		t.run.Report.Differ(f.Kind, f.Name, "%s", f.Reason)
		err = errs.New(errs.FailedPrecond, "the report names consumers that cannot be copied as they stand; delete them at the source, or create them again there")
	}
	return err
}

// checkStillFrozen finds the clients that have bypassed the freeze, such as by declaring their stream again.
func (s *source) checkStillFrozen(ctx context.Context, t *target, verified []move) error {
	last := map[string]uint64{}
	for _, m := range verified {
		last[m.Config.Name] = m.State.LastSeq
	}

	moves, err := s.plan(ctx, t)
	for _, m := range moves {
		if sequence, ok := last[m.Config.Name]; !ok || !m.frozen || (m.State.LastSeq != sequence && !m.mayFire) {
			t.run.Report.Differ("stream", m.Config.Name, "it was created, updated or written to after the freeze")
		}
	}
	return err
}

func (s *source) verifyStream(ctx context.Context, t *target, m move, copied *stream) error {
	name, report := m.Config.Name, t.run.Report
	if copied == nil {
		report.Differ("stream", name, "missing in NekoQ")
		return nil
	}

	fields := differingFields(m.Config, copied.Config)
	if isStaged(&copied.Config) && m.record != nil {
		fields = append(differingFields(m.Config, m.record.Config), differingFields(stageStream(m.Config), copied.Config)...)
	}
	if want, got := m.Config.Metadata[natsserver.PositionsKey], copied.Config.Metadata[natsserver.PositionsKey]; want != got && isStaged(&copied.Config) {
		report.Differ("stream", name, "its positions in its sources differ")
	}
	slices.Sort(fields)
	if len(fields) > 0 {
		report.Differ("stream", name, "the configuration differs in %s", strings.Join(slices.Compact(fields), ", "))
	}
	want, got := m.State.LastSeq, copied.State.LastSeq
	if m.mayFire {
		want = m.record.Last
	}
	if got < want || (got > want && m.Config.Mirror == nil && !m.mayFire) {
		report.Differ("stream", name, "the last sequence is %d at the source, and %d in NekoQ", want, got)
	}
	s.verifyConsumers(t.run, m, copied)

	differences, err := s.compareMessages(ctx, t, m, copied)
	if errs.Has(err, errs.NotFound) {
		report.Differ("stream", name, "it was deleted during the verification")
		return nil
	}
	for _, d := range differences {
		if d.kind == onlyInCopy && m.Config.Retention != server.LimitsPolicy && t.run.Mode == migrate.CutOver {
			report.Change("stream", name, "%s, after a late acknowledgement at the source", d)
		} else {
			report.Differ("stream", name, "%s", d)
		}
	}
	return err
}

func (s *source) verifyConsumers(run *migrate.Run, m move, copied *stream) {
	all := maps.Clone(copied.consumers)
	maps.Copy(all, m.consumers)

	for _, key := range sortedKeys(all) {
		s.verifyConsumer(run, m, copied, key)
	}
}

func (s *source) verifyConsumer(run *migrate.Run, m move, copied *stream, key string) {
	want, got := m.consumers[key], copied.consumers[key]
	either := cmp.Or(want, got)

	switch name, config := consumerName(either), either.Config; {
	case isTransient(config) || feedsStream(config):
	case want == nil && config.Durable == "": // it has expired at the source, and will in NekoQ
	case want == nil:
		run.Report.Differ("consumer", name, "only in NekoQ")
	case got == nil:
		run.Report.Differ("consumer", name, "missing in NekoQ")
	default:
		original, _ := unstageConsumer(*got.Config)
		if fields := differingFields(want.Config, original); len(fields) > 0 {
			run.Report.Differ("consumer", name, "the configuration differs in %s", strings.Join(fields, ", "))
		}
		first := max(m.State.FirstSeq, copied.State.FirstSeq, 1)
		s.verifyPosition(run, name, positionOf(want, first), positionOf(got, first))
	}
}

// position is how far a consumer has come, in sequences of its stream.
type position struct {
	delivered, ackFloor uint64
	pending             int
}

// positionOf evens out what servers update lazily: the ack floor, and a position before the first message.
func positionOf(c *server.ConsumerInfo, firstSequence uint64) position {
	p := position{max(c.Delivered.Stream, firstSequence-1), max(c.AckFloor.Stream, firstSequence-1), c.NumAckPending}
	if p.pending == 0 || p.delivered == p.ackFloor {
		p.ackFloor, p.pending = p.delivered, 0
	}
	return p
}

// verifyPosition accepts a copy that repeats messages where that cannot be avoided, but none that skips one.
func (s *source) verifyPosition(run *migrate.Run, name string, want, got position) {
	skips := got.delivered > want.delivered || got.ackFloor > want.ackFloor || (got.delivered == want.delivered && got.pending < want.pending)
	rewound := got == position{delivered: want.ackFloor, ackFloor: want.ackFloor}
	lateAcks := run.Mode == migrate.CutOver && (s.conn.canPause() || got.delivered == want.delivered)

	switch {
	case got == want:
	case !skips && (rewound || lateAcks):
		run.Report.Change("consumer", name, "it repeats messages from %d to %d that the source has delivered", got.ackFloor+1, want.delivered)
	default:
		run.Report.Differ("consumer", name, "delivered, ack floor and unacknowledged are %d, %d and %d at the source, and %d, %d and %d in NekoQ",
			want.delivered, want.ackFloor, want.pending, got.delivered, got.ackFloor, got.pending)
	}
}

// defaulted are the fields that NekoQ's server may fill in where the source's has not.
var defaulted = []string{"duplicate_window", "ack_wait", "max_ack_pending", "max_waiting", "inactive_threshold"}

// differingFields returns the names of the fields in which two configurations differ.
func differingFields(original, copied any) []string {
	want, got := setFields(original), setFields(copied)
	all := maps.Clone(want)
	maps.Copy(all, got)

	return slices.DeleteFunc(sortedKeys(all), func(name string) bool {
		return want[name] == got[name] || (want[name] == "" && slices.Contains(defaulted, name)) || name == "mirror_direct" // follows the origin
	})
}

// setFields returns the JSON of each field that is neither empty nor unlimited.
func setFields(config any) map[string]string {
	var raw map[string]json.RawMessage
	var metadata map[string]string
	_ = json.Unmarshal(encode(config), &raw)
	_ = json.Unmarshal(raw["metadata"], &metadata)
	delete(metadata, natsserver.PositionsKey)

	fields := map[string]string{}
	for name, value := range raw {
		fields[name] = string(value)
	}
	fields["metadata"] = string(encode(userMetadata(metadata)))
	maps.DeleteFunc(fields, func(_, value string) bool { return value == "0" || value == "-1" })
	return fields
}
