package custody

import (
	"context"
	"encoding/json"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/backup/logtail"
	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

var _ logtail.Rebuilder = (*Folder)(nil)

// LastAt implements logtail.Rebuilder.
func (f *Folder) LastAt(ctx context.Context, head []byte, content io.Reader, cut time.Time) (last uint64, _ error) {
	req, err := parseHead(head)
	if err != nil {
		return 0, err
	}
	err = f.inCurrentFormat(ctx, req, content, func(content io.Reader) (err error) {
		last, err = natsserver.LastSequenceAt(req.Config.Name, content, cut)
		return err
	})
	return last, err
}

// EachMessage implements logtail.Rebuilder.
func (f *Folder) EachMessage(ctx context.Context, head []byte, content io.Reader, use func(*logtail.Message) error) error {
	req, err := parseHead(head)
	if err != nil {
		return err
	}
	return f.inCurrentFormat(ctx, req, content, func(content io.Reader) error {
		snapshot, err := natsserver.ReadSnapshot(req.Config.Name, content, math.MaxInt)
		if err != nil {
			return err
		}
		return snapshot.EachMessage(func(e *natsserver.Entry) error {
			return use(&logtail.Message{Sequence: e.Sequence, Time: e.Time, Subject: e.Subject, Header: slices.Clone(e.Header), Data: slices.Clone(e.Data)})
		})
	})
}

// Rebuild implements logtail.Rebuilder.
func (f *Folder) Rebuild(
	ctx context.Context, head []byte, content io.Reader, plan *logtail.Plan, use func(head []byte, content io.Reader) error,
) (_ logtail.Size, err error) {
	var original streamHead
	if head != nil {
		if original, err = parseHead(head); err != nil {
			return logtail.Size{}, err
		}
	}
	rebuiltHead, err := headOf(original, plan)
	if err != nil {
		return logtail.Size{}, err
	}

	var messages, bytes atomic.Int64 // after a failure, the snapshot may still be written
	extension := natsserver.Extension{
		First: plan.First,
		Last:  plan.Last,
		Keeps: plan.Has,
		After: func(sequence uint64) iter.Seq[*natsserver.Entry] { return entriesOf(plan.MessagesAfter(sequence)) },
		OnMessage: func(e *natsserver.Entry) {
			messages.Add(1)
			bytes.Add(int64(len(e.Subject) + len(e.Header) + len(e.Data)))
		},
	}
	extend := func(content io.Reader) error {
		extended := natsserver.ExtendSnapshot(plan.Name, content, extension)
		defer extended.Close()
		return use(rebuiltHead, extended)
	}

	if content == nil {
		err = extend(nil)
	} else {
		err = f.inCurrentFormat(ctx, original, content, extend)
	}
	return logtail.Size{Messages: uint64(messages.Load()), Bytes: bytes.Load()}, err
}

// headOf returns the head of a rebuilt snapshot.
func headOf(head streamHead, plan *logtail.Plan) ([]byte, error) {
	head.State = server.StreamState{FirstSeq: plan.First, LastSeq: plan.Last}
	if plan.Config != nil {
		head.Config = server.StreamConfig{}
		if err := json.Unmarshal(plan.Config, &head.Config); err != nil {
			return nil, errs.New(errs.Corrupt, "cannot read the configuration of event log %s: %v", plan.Name, err).Wrap(err)
		}
	}

	// The restored stream is a new one, which a later move continues.
	head.Config.Metadata = maps.Clone(head.Config.Metadata)
	delete(head.Config.Metadata, replicas.MovedFromKey)
	return json.Marshal(head)
}

func entriesOf(messages iter.Seq[*logtail.Message]) iter.Seq[*natsserver.Entry] {
	return func(yield func(*natsserver.Entry) bool) {
		for m := range messages {
			if !yield(&natsserver.Entry{Subject: m.Subject, Sequence: m.Sequence, Time: m.Time, Header: m.Header, Data: m.Data}) {
				return
			}
		}
	}
}

// YieldSubjects implements logtail.Rebuilder. Two streams cannot share a subject, so the other has given it up or
// was deleted after its snapshot.
func (f *Folder) YieldSubjects(head []byte, logs []logtail.Topic) ([]byte, error) {
	req, err := parseHead(head)
	if err != nil {
		return nil, err
	}

	isTaken := func(subject string) bool {
		return slices.ContainsFunc(logs, func(log logtail.Topic) bool {
			return slices.ContainsFunc(protocol.SubjectsOf(log.Name), func(own string) bool { return server.SubjectsCollide(own, subject) })
		})
	}
	if !slices.ContainsFunc(req.Config.Subjects, isTaken) {
		return head, nil
	}
	req.Config.Subjects = slices.DeleteFunc(req.Config.Subjects, isTaken)
	return json.Marshal(req)
}
