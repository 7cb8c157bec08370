package nats

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// After a freeze, the source has settleTimeout to stay unchanged for settleInterval.
const (
	settleInterval = 200 * time.Millisecond
	settleTimeout  = 3 * time.Second
)

// inputs holds the fields of a stream that a freeze may change.
type inputs struct {
	Subjects         []string                       `json:"subjects"`
	Sources          []*server.StreamSource         `json:"sources"`
	RePublish        *server.RePublish              `json:"republish"`
	SubjectTransform *server.SubjectTransformConfig `json:"subject_transform"`
}

func inputsOf(c *server.StreamConfig) inputs {
	return inputs{c.Subjects, c.Sources, c.RePublish, c.SubjectTransform}
}

// needsParking reports whether a stream can receive messages from elsewhere than the account's other streams.
func needsParking(c *server.StreamConfig) bool {
	return !c.Sealed && !isParked(c) && (len(c.Subjects) > 0 || slices.ContainsFunc(c.Sources, isExternal))
}

// freeze holds what a thaw restores. It applies only to streams and consumers that show the marks of a
// freeze, so it can stay in the record afterwards.
type freeze struct {
	inputs map[string]inputs
	pauses map[string]*time.Time
}

func loadFreeze(run *migrate.Run) (f freeze, err error) {
	if f.inputs, err = tracked[inputs](run, typeInputs); err == nil {
		f.pauses, err = tracked[*time.Time](run, typePause)
	}
	return f, err
}

// hide makes s describe the stream as it was before the freeze.
func (f freeze) hide(s *stream) error {
	if c := &s.Config; isParked(c) {
		in, ok := f.inputs[c.Name]
		if !ok {
			return errs.New(errs.FailedPrecond, "another migration has frozen stream %q; abort that, or give the stream its subjects again", c.Name)
		}
		c.Subjects, c.Sources, c.RePublish, c.SubjectTransform = in.Subjects, in.Sources, in.RePublish, in.SubjectTransform
	}

	for _, c := range s.consumers {
		if isPausedByMigration(c.Config) {
			c.Config.PauseUntil = f.pauses[consumerName(c)]
		}
	}
	return nil
}

// checkFreezable rejects what nats-server 2.9 cannot park: it neither removes a republish, nor accepts other
// subjects than those that are republished.
func (c *connection) checkFreezable(m move) error {
	if r := m.Config.RePublish; r != nil && r.Source != "" && r.Source != ">" && !m.frozen && !c.isAtLeast(2, 10) {
		return errs.New(errs.FailedPrecond, "nats-server 2.9 cannot freeze stream %q, which republishes %q; upgrade it", m.Config.Name, r.Source)
	}
	return nil
}

func (s *source) Freeze(ctx context.Context, run *migrate.Run) error {
	t, moves, err := s.openAndPlan(ctx, run)
	if err != nil {
		return err
	}
	if err := s.verifyEarly(ctx, t, moves); err != nil {
		return err
	}

	for _, m := range moves {
		if err := s.conn.freezeStream(ctx, run, m.Config.Name); migrate.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return s.settle(ctx, t)
}

func (c *connection) freezeStream(ctx context.Context, run *migrate.Run, name string) error {
	s, err := c.stream(ctx, name)
	if err != nil {
		return err
	}

	var undo []migrate.Object
	if !isParked(&s.Config) {
		undo = append(undo, object(typeInputs, name, inputsOf(&s.Config)))
	}
	var toPause []*server.ConsumerInfo
	for _, consumer := range s.consumers {
		if config := consumer.Config; c.canPause() && !isTransient(config) && !feedsStream(config) && !isPausedByMigration(config) {
			pause := object(typePause, consumerName(consumer), config.PauseUntil)
			pause.Deleted = config.PauseUntil == nil
			undo, toPause = append(undo, pause), append(toPause, consumer)
		}
	}
	if err := run.Track(ctx, undo...); err != nil {
		return err
	}

	for _, consumer := range toPause {
		if err := c.pause(ctx, consumer, &migrationPause); err != nil {
			return err
		}
	}
	if !needsParking(&s.Config) {
		return nil
	}
	return c.park(ctx, &s.Config, s.Created)
}

func (c *connection) park(ctx context.Context, config *server.StreamConfig, created time.Time) error {
	in := inputsOf(config)
	in.Subjects, in.Sources = frozenSubjects(config.Name, created), slices.DeleteFunc(in.Sources, isExternal)
	err := c.setInputs(ctx, config.Name, in)

	// Older servers require these two to match the subjects.
	if errs.Has(err, errs.FailedPrecond) && (in.RePublish != nil || in.SubjectTransform != nil) {
		in.RePublish, in.SubjectTransform = nil, nil
		return c.setInputs(ctx, config.Name, in)
	}
	return err
}

// setInputs edits the configuration as JSON, because other versions of the server have other fields.
func (c *connection) setInputs(ctx context.Context, name string, in inputs) error {
	var info struct{ Config map[string]json.RawMessage }
	if err := c.call(ctx, "STREAM.INFO."+name, nil, &info); err != nil {
		return err
	}
	if err := json.Unmarshal(encode(in), &info.Config); err != nil {
		return err
	}
	return c.call(ctx, "STREAM.UPDATE."+name, info.Config, nil)
}

// settle waits for the publishes and acknowledgements that are under way. A later publish fails the
// verification, and a later acknowledgement means a repeated delivery.
func (s *source) settle(ctx context.Context, t *target) error {
	previous := map[string]string{}
	for start, round := time.Now(), 0; ; round++ {
		moves, err := s.plan(ctx, t)
		if err != nil {
			return err
		}

		settled := !slices.ContainsFunc(moves, mayRetrySource)
		for _, m := range moves {
			if name, current := m.Config.Name, m.fingerprint(); previous[name] != current {
				previous[name], settled = current, false
			}
		}
		if settled || (round > 0 && time.Since(start) > settleTimeout) {
			return nil
		}
		if !sleep.For(ctx, settleInterval) {
			return ctx.Err()
		}
	}
}

// Thaw restores as many streams as it can.
func (s *source) Thaw(ctx context.Context, run *migrate.Run) error {
	f, err := loadFreeze(run)
	if err == nil && s.conn.IsClosed() {
		err = s.reconnect(ctx, run)
	}
	if err != nil {
		return err
	}

	for _, name := range sortedKeys(f.inputs) {
		streamErr := s.conn.thawStream(ctx, f, name)
		if errs.Has(streamErr, errs.NotFound) {
			if streamErr = s.conn.checkDeleted(ctx, name); streamErr == nil {
				run.Notef("the source no longer has stream %q; if it returns, give it the subjects %q and resume its consumers",
					name, f.inputs[name].Subjects)
			}
		}
		err = cmp.Or(err, streamErr)
	}
	return err
}

func (c *connection) thawStream(ctx context.Context, f freeze, name string) error {
	info, err := c.streamInfo(ctx, name)
	if err == nil && isParked(&info.Config) {
		err = c.setInputs(ctx, name, f.inputs[name])
	}
	if err != nil {
		return err
	}

	s, err := c.stream(ctx, name)
	if err != nil {
		return err
	}
	for _, consumer := range s.consumers {
		if isPausedByMigration(consumer.Config) {
			// One failure must not leave the other consumers paused.
			pauseErr := c.pause(ctx, consumer, f.pauses[consumerName(consumer)])
			err = cmp.Or(err, pauseErr)
		}
	}
	return err
}
