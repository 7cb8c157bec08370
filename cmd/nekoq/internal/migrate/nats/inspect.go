package nats

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	accessapi "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (s *source) Inspect(ctx context.Context, run *migrate.Run) error {
	t, moves, err := s.openAndPlan(ctx, run)
	if err != nil {
		return err
	}

	if err := s.checkAuthentication(ctx, run); err != nil {
		return err
	}
	if err := t.checkFit(ctx, moves); err != nil {
		return err
	}

	for _, m := range moves {
		if err := s.conn.checkFreezable(m); err != nil {
			return err
		}
		if err := s.checkMessages(ctx, t, m); err != nil {
			return err
		}
		for _, name := range sortedKeys(m.consumers) {
			if c := m.consumers[name]; c.Cluster != nil && c.NumAckPending > 0 && !feedsStream(c.Config) {
				run.Report.Change("consumer", consumerName(c), "it has unacknowledged messages, and may repeat all after its ack floor")
			}
		}
	}
	return nil
}

func (s *source) checkAuthentication(ctx context.Context, run *migrate.Run) error {
	switch self, err := client.Call(ctx, run.Client, &accessapi.GetSelf, &operation.Empty{}); {
	case err != nil:
		return err
	case s.conn.AuthRequired() && !self.Enabled:
		return errs.New(errs.FailedPrecond,
			"the source requires authentication, but NekoQ does not, and would serve its data to everyone; run `nekoq auth enable` first")
	case !s.conn.hasAuthentication && self.Enabled:
		run.Report.Change("authentication", "", "NekoQ requires it, but the source does not; give its clients credentials before they switch")
	}
	return nil
}

// checkMessages checks that a stream can be read, and reads it if a message may be too large.
func (s *source) checkMessages(ctx context.Context, t *target, m move) error {
	if s.conn.MaxPayload() <= t.MaxMessageBytes || m.State.Bytes <= uint64(t.MaxMessageBytes) || m.isCopied() {
		return s.conn.checkReadable(ctx, m.stream)
	}

	t.run.Progress("checking the message sizes of stream %s", m.Config.Name)
	snap, err := s.conn.snapshot(ctx, m.stream)
	if err != nil {
		return migrate.IgnoreNotFound(err)
	}
	defer snap.close()
	return t.checkSnapshot(snap)
}

// checkSnapshot checks that a snapshot is complete, and that NekoQ accepts each message.
func (t *target) checkSnapshot(snap *snapshot) error {
	r, err := snap.open()
	if err != nil {
		return err
	}

	return r.EachMessage(func(msg *natsserver.Entry) error {
		if size := int64(len(msg.Header) + len(msg.Data)); size > t.MaxMessageBytes {
			return errs.New(errs.FailedPrecond, "message %d of stream %q has %d bytes, and the limit is %d; raise mq.max_message_bytes, or delete it",
				msg.Sequence, snap.stream, size, t.MaxMessageBytes)
		}
		return nil
	})
}

// checkFit checks that the streams fit beside those that NekoQ has.
func (t *target) checkFit(ctx context.Context, moves []move) error {
	records, err := tracked[copyRecord](t.run, typeCopy)
	if err != nil {
		return err
	}
	own, err := migrate.Fetch(ctx, t.run, func() ([]server.StreamInfo, error) { return t.ownStreams(ctx, records) })
	if err != nil {
		return err
	}

	var growth float64
	all := slices.Clone(own)
	for _, m := range moves {
		for i := range own {
			if err := checkConflict(&m.Config, &own[i].Config); err != nil {
				return err
			}
		}
		all = append(all, m.StreamInfo)
		if m.Config.Storage == server.FileStorage {
			growth += max(0, float64(m.State.Bytes)-float64(records[m.Config.Name].Bytes))
		}
	}

	// The broker lets streams grow by half of the free space.
	if 2*growth > float64(t.FreeDiskBytes) {
		return errs.New(errs.FailedPrecond, "the copy needs %.0f bytes of free disk space, and NekoQ has %d above its reserve; free some",
			2*growth, t.FreeDiskBytes)
	}
	if t.spareBytes, err = t.checkRoom(all, server.FileStorage, t.StreamBytes, "mq.nats.stream_bytes"); err != nil {
		return err
	}
	_, err = t.checkRoom(all, server.MemoryStorage, t.MemoryBytes, "mq.nats.memory_bytes")
	return err
}

// ownStreams returns NekoQ's streams apart from the copies, which another command may still be replacing.
func (t *target) ownStreams(ctx context.Context, records map[string]copyRecord) (own []server.StreamInfo, err error) {
	names, err := t.read.streamNames(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		if _, isCopy := records[name]; isCopy {
			continue
		}
		info, err := t.read.streamInfo(ctx, name)
		if migrate.IgnoreNotFound(err) != nil {
			return nil, err
		}
		if err == nil && !isStaged(&info.Config) {
			own = append(own, info)
		}
	}
	return own, nil
}

func checkConflict(moved, own *server.StreamConfig) error {
	if moved.Name == own.Name {
		return errs.New(errs.FailedPrecond, "NekoQ already has a stream %q; delete it there or at the source", own.Name)
	}

	for _, subject := range moved.Subjects {
		if slices.ContainsFunc(own.Subjects, func(other string) bool { return server.SubjectsCollide(subject, other) }) {
			return errs.New(errs.FailedPrecond, "subject %q of stream %q overlaps NekoQ's stream %q; change one of them", subject, moved.Name, own.Name)
		}
	}
	return nil
}

// checkRoom counts max_bytes in full, because JetStream reserves it. Such limits can overflow an integer sum.
func (t *target) checkRoom(streams []server.StreamInfo, storage server.StorageType, limit int64, setting string) (spare float64, err error) {
	var sum, largest float64
	for _, s := range streams {
		if s.Config.Storage == storage {
			size := max(float64(s.State.Bytes), float64(s.Config.MaxBytes))
			sum, largest = sum+size*float64(s.Config.Replicas), max(largest, size)
		}
	}

	need := max(largest, sum/float64(len(t.Nodes)))
	if need > float64(limit) {
		return 0, errs.New(errs.FailedPrecond, "the streams need %.0f bytes on a node, counting max_bytes in full, and %s is %d; raise it",
			need, setting, limit)
	}
	return float64(limit) - need, nil
}
