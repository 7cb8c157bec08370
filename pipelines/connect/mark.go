package connect

import (
	"context"
	"errors"
	"fmt"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/record"
)

// mark is what a transactional sink stores as its position. With the batch's number and counts, the
// next attempt can make the commit to the cluster that a crash prevented.
type mark struct {
	Batch    uint64
	Counts   api.Counts
	Position []byte
}

// Fields is the stored form.
func (m *mark) Fields(c *record.Codec) {
	for _, n := range []*uint64{&m.Batch, &m.Counts.Read, &m.Counts.Written, &m.Counts.Filtered, &m.Counts.Errors} {
		c.Uint(n)
	}
	c.Bytes(&m.Position)
}

func parseMark(stored []byte) (mark, error) {
	m, err := record.Decode[mark](stored)
	if err != nil {
		return m, connector.Permanent(errors.New("sink: the pipeline's position in the table nekoq_positions is damaged; start over with nekoq pipeline reset"))
	}
	return m, nil
}

// resumeSink returns the position in a transactional sink, which can be one batch ahead of the cluster.
func (a *attempt) resumeSink(ctx context.Context, position []byte) ([]byte, error) {
	sink, ok := a.sink.(connector.TransactionalSink)
	if !ok {
		return position, nil
	}
	stored, err := sink.Resume(ctx)
	if err != nil {
		return nil, fmt.Errorf("sink: %w", err)
	}
	if stored == nil {
		return position, nil
	}

	mark, err := parseMark(stored)
	if err != nil {
		return nil, err
	}
	if mark.Batch > a.committed {
		missed := api.CommitRequest{Counts: mark.Counts}
		if a.queue == nil {
			missed.Position = mark.Position
		}
		err = a.commit(ctx, missed)
	}
	return mark.Position, err
}
