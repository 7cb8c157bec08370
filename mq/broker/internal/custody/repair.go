package custody

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/datafile"
)

// damagedDir is beside the stream directories. It keeps the damaged files of each stream until an operator deletes them.
const damagedDir = "damaged"

// NewServer returns a server that is not started yet, and repairs the files of its streams.
func NewServer(o *server.Options, log *slog.Logger) (*server.Server, error) {
	var uncertain []string
	for _, stream := range natsserver.StoredStreams(o.StoreDir) {
		if err := natsserver.SettleMessages(o.StoreDir, stream); err != nil {
			return nil, err
		}

		mayRegain, err := natsserver.Repair(o.StoreDir, stream, keepDamaged(o.StoreDir, stream, log))
		if errors.Is(err, natsserver.ErrConsumerAtRisk) {
			return nil, err
		}
		if err != nil {
			log.Error("nats: cannot check or repair the files of a stream", "stream", stream, "error", err)
		}
		if natsserver.HasPlaceholder(o.StoreDir, stream) {
			log.Warn("nats: a consumer has lost its metadata, and a placeholder keeps its messages", "stream", stream, "placeholder", natsserver.PlaceholderConsumer)
		}
		if mayRegain {
			uncertain = append(uncertain, stream)
		}
	}

	if len(uncertain) > 0 {
		log.Warn("nats: streams with one replica were in use at a crash, and may regain messages that were removed just before it", "streams", uncertain)
	}
	return server.NewServer(o)
}

// keepDamaged returns a function that keeps the original of a stream's damaged file, which raises a notice.
func keepDamaged(store, stream string, log *slog.Logger) func(file string, content []byte) error {
	return func(file string, content []byte) error {
		if config := natsserver.StoredConfig(store, stream); isStaged(&config) {
			return nil // a crash has interrupted its move, which starts again
		}

		kept := filepath.Join(filepath.Dir(store), damagedDir, stream, file)
		log.Error("nats: a file of a stream is damaged, so this copy lacks messages", "stream", stream, "original", kept)
		if err := os.MkdirAll(filepath.Dir(kept), 0o700); err != nil {
			return err
		}
		return datafile.Replace(kept, content)
	}
}

// NotLoaded returns those of the stored streams that srv lacks. A standalone server only logs that it skips one.
func NotLoaded(srv *server.Server, stored []string) []string {
	loaded := map[string]bool{}
	for _, stream := range replicas.LocalStreams(srv, server.JSzOptions{}) {
		loaded[stream.Name] = true
	}
	return slices.DeleteFunc(stored, func(name string) bool { return loaded[name] })
}

// WithPlaceholder returns the streams in store that have natsserver.PlaceholderConsumer.
func WithPlaceholder(store string) []string {
	return slices.DeleteFunc(natsserver.StoredStreams(store), func(stream string) bool {
		return !natsserver.HasPlaceholder(store, stream)
	})
}

const placeholderRemedy = "The description of the consumer " + natsserver.PlaceholderConsumer + " names the lost one. " +
	"Create that again if you need it, raising max_consumers if necessary, and only then delete the placeholder. " +
	"A cluster does both within a minute; if not, restart the node"

// DamageRule reports what was wrong with this node's files when its server started.
func DamageRule(running embedded.Locator, node, folder string) console.Rule {
	dir := filepath.Join(folder, damagedDir)
	return console.Rule{Code: "streams_damaged", Judge: func(context.Context) (notices []console.Notice) {
		add := func(stream, text, remedy string) {
			notices = append(notices, console.Notice{
				Code: "streams_damaged", Severity: console.Bad, Subject: "stream " + stream + " on " + node, Link: console.Link("cluster", node+"/log"),
				Text: "Stream " + stream + " on node " + node + text, Remedy: remedy, Source: streamsSource,
			})
		}

		streams, _ := os.ReadDir(dir) // it usually does not exist
		for _, stream := range streams {
			add(stream.Name(), " had damaged files, and lacks the messages in the damaged parts", damageRemedy+". To end this notice, delete "+filepath.Join(dir, stream.Name()))
		}
		if current := running.CurrentInstance(); current != nil {
			for _, stream := range current.Unloaded {
				add(stream, " could not be loaded; its files are unchanged", "The node's log names the cause. Fix it, and restart the node")
			}
			for _, stream := range current.WithPlaceholder {
				if natsserver.HasPlaceholder(current.StoreDir, stream) {
					add(stream, " has lost the metadata of a consumer, so it keeps all its messages", placeholderRemedy)
				}
			}
		}
		return notices
	}}
}

// streamsSource limits the notices that name a stream to the users who may list all streams.
var streamsSource = auth.Resource{Service: "mq", Kind: "nats"}
