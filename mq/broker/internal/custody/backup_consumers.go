package custody

import (
	"context"
	"io"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// JetStream takes no snapshot of a stream while one of its consumers does not respond, such as an ephemeral
// one on a stopped node. A backup then takes the messages alone, and adds the other consumers.

// consumerList is the consumers of a stream.
type consumerList struct {
	infos   []*server.ConsumerInfo // of those that respond
	silent  bool                   // some do not
	missing []string               // those among them that are not known to be ephemeral
}

func listConsumers(ctx context.Context, conn *nats.Conn, stream string) (list consumerList, _ error) {
	for offset := 0; ; {
		var page server.JSApiConsumerListResponse
		pageCtx, cancel := context.WithTimeout(ctx, 2*listTimeout) // JetStream waits up to 4 s for the consumers
		err := natsserver.Over(conn).Call(pageCtx, "CONSUMER.LIST."+stream, server.ApiPagedRequest{Offset: offset}, &page)
		cancel()

		list.silent = list.silent || len(page.Missing) > 0
		for _, c := range page.Consumers {
			if c.Name != "" { // otherwise it is the placeholder for one whose nodes are down
				list.infos = append(list.infos, c)
			} else if c.Config.Durable == "" {
				page.Missing = slices.DeleteFunc(page.Missing, func(name string) bool { return name == c.Config.Name })
			}
		}
		list.missing = append(list.missing, page.Missing...)
		offset += page.Limit
		if err != nil || offset >= page.Total {
			return list, err
		}
	}
}

// omittedConsumers is the consumers that a backup has declared as missing.
type omittedConsumers []string

// takeSnapshot is like the function, but may omit these consumers.
func (declared omittedConsumers) takeSnapshot(ctx context.Context, s natsserver.Snapshot, begin func(*server.JSApiStreamRestoreRequest) error, content io.Writer) error {
	list, err := listConsumers(ctx, s.Conn, s.Stream)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(list.missing, func(name string) bool { return !slices.Contains(declared, name) }); i >= 0 {
		return errs.New(errs.Unavailable, "consumer %s of stream %s has stopped responding; repeat the backup", list.missing[i], s.Stream)
	}

	s.NoConsumers = true
	messages, pipe := io.Pipe()
	defer messages.Close()
	go func() { pipe.CloseWithError(takeSnapshot(ctx, s, begin, pipe)) }()
	if err := natsserver.AddConsumers(content, s.Stream, messages, list.infos); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, messages) // for the snapshot's result
	return err
}
