package broker

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/services/console"
	"nekoq/services/errs"
)

// damageWatch notices damaged messages while a backup reads them. nats-server skips them without a word.
type damageWatch struct {
	notices sync.Map // stream → console.Notice, until a backup of it is whole
}

// check returns a writer that passes a snapshot on to content. Call end after the last write; it
// returns a corrupt error if messages were skipped.
func (d *damageWatch) check(ctx context.Context, js jetstream.JetStream, name string, content io.Writer) (_ io.Writer, end func() error) {
	snapshot, pipe := io.Pipe()
	var reader sync.WaitGroup
	var damage error
	reader.Go(func() {
		before, count, err := natsserver.CountMessages(name, snapshot)
		_, _ = io.Copy(io.Discard, snapshot) // an external server may use another format
		if err != nil {
			return
		}
		if count >= before.Msgs {
			d.notices.Delete(name)
			return
		}

		// Messages that were removed meanwhile would have changed the state.
		stream, err := js.Stream(ctx, name)
		if err != nil || stream.CachedInfo().State.FirstSeq != before.FirstSeq || stream.CachedInfo().State.NumDeleted != before.NumDeleted {
			return
		}
		copyOf := "Stream " + name
		if c := stream.CachedInfo().Cluster; c != nil && c.Leader != "" {
			copyOf += " on " + c.Leader
		}
		damage = errs.New(errs.Corrupt, "%d of the %d messages of stream %s are damaged", before.Msgs-count, before.Msgs, name)
		d.notices.Store(name, console.Notice{
			Code: "streams_damaged", Severity: console.Bad, Subject: "stream " + name, Link: console.Link("cluster", ""),
			Text:   fmt.Sprintf("%s has damaged files. Consumers and backups lack %d of its %d messages", copyOf, before.Msgs-count, before.Msgs),
			Remedy: "If the stream has other replicas, replace that node. Otherwise restore the stream from an earlier backup",
		})
	})
	return io.MultiWriter(content, pipe), func() error {
		_ = pipe.Close() // it never fails
		reader.Wait()
		return damage
	}
}

// forgetDeleted ends the notices of the streams that are neither among names nor skipped.
func (d *damageWatch) forgetDeleted(names []string, skip func(name string) bool) {
	for name := range d.notices.Range {
		if !skip(name.(string)) && !slices.Contains(names, name.(string)) {
			d.notices.Delete(name)
		}
	}
}

func (d *damageWatch) rule() console.Rule {
	return console.Rule{Code: "streams_damaged", Judge: func(context.Context) (notices []console.Notice) {
		for _, n := range d.notices.Range {
			notices = append(notices, n.(console.Notice))
		}
		return notices
	}}
}
