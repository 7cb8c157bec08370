package custody

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/services/console"
	"nekoq/services/errs"
)

// damageWatch notices damaged messages while a backup reads them. nats-server skips them without a word.
type damageWatch struct {
	notices sync.Map // stream → console.Notice, until a backup of it is whole
}

const damageRemedy = "If the stream has other replicas, replace that node. Otherwise restore the stream from an earlier backup"

// maxListedDeletions limits the list of a stream's deleted sequences, which comes in one response.
const maxListedDeletions = 250_000

// check returns a writer that passes a snapshot on to content. Call end after the last write; it
// returns a corrupt error if messages were skipped.
func (d *damageWatch) check(ctx context.Context, conn *nats.Conn, stream *jetstream.StreamInfo, content io.Writer) (_ io.Writer, end func() error) {
	name := stream.Config.Name
	snapshot, pipe := io.Pipe()
	var reader sync.WaitGroup
	var damage error
	reader.Go(func() {
		before, saved, err := natsserver.ReadSequences(name, snapshot)
		_, _ = io.Copy(io.Discard, snapshot) // an external server may use another format

		after := server.StreamInfo{Cluster: &server.ClusterInfo{}}
		if err == nil {
			// A mirror may have followed its origin across the gap of a restore meanwhile.
			canList := before.NumDeleted <= maxListedDeletions && stream.Config.Mirror == nil
			err = natsserver.Over(conn).Call(ctx, "STREAM.INFO."+name, server.JSApiStreamInfoRequest{DeletedDetails: canList}, &after)
		}
		if err != nil || !after.Created.Equal(stream.Created) || (stream.Cluster != nil && stream.Cluster.Leader != after.Cluster.Leader) {
			return // the states are not comparable
		}
		damage = d.report(name, after.Cluster.Leader, countDamaged(&before, &after.State, &saved))
	})

	return io.MultiWriter(content, pipe), func() error {
		_ = pipe.Close() // it never fails
		reader.Wait()
		return damage
	}
}

// countDamaged returns how many messages a snapshot lacks although nobody has removed them.
func countDamaged(before, after *server.StreamState, saved *avl.SequenceSet) (damaged int) {
	if after.FirstSeq+after.Msgs+uint64(len(after.Deleted)) != after.LastSeq+1 { // without the list, each removal may explain a gap
		return int(after.Msgs) - int(after.LastSeq-before.LastSeq) - saved.Size()
	}

	if after.Lost != nil { // the server has cut these from its files when it started
		for _, sequence := range after.Lost.Msgs {
			if sequence >= after.FirstSeq && !saved.Exists(sequence) && (sequence <= before.LastSeq || sequence > after.LastSeq) {
				damaged++
			}
		}
	}
	for sequence := max(after.FirstSeq, 1); sequence <= before.LastSeq; sequence++ {
		if _, isDeleted := slices.BinarySearch(after.Deleted, sequence); !isDeleted && !saved.Exists(sequence) {
			damaged++
		}
	}
	return damaged
}

func (d *damageWatch) report(name, leader string, damaged int) error {
	if damaged <= 0 {
		d.notices.Delete(name)
		return nil
	}

	copyOf := "Stream " + name
	if leader != "" {
		copyOf += " on " + leader
	}
	d.notices.Store(name, console.Notice{
		Code: "streams_damaged", Severity: console.Bad, Subject: "stream " + name, Link: console.Link("cluster", ""),
		Text:   fmt.Sprintf("%s has damaged files. Consumers and backups lack %d of its messages", copyOf, damaged),
		Remedy: damageRemedy, Source: streamsSource,
	})
	return errs.New(errs.Corrupt, "%d of the messages of stream %s are damaged", damaged, name)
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
